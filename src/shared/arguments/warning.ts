/**
 * Emits warnings, and passes them to the application's loggers.
 *
 * Use `logOf(store.clock).warn()` or `.warnOnce()` for a warning that concerns one client. The plain `warn()` and
 * `warnOnce()` are for code that has no client, such as argument checks: they reach the loggers of all clients.
 */
import type { Clock, Logger } from "../../environment.ts";
import { isError } from "../../errors.ts";
import { type Fields, type Level, writeEntry } from "./log-entry.ts";
import { SUBJECTS_PER_CODE, SUPPRESSION_MS, WarningBudget } from "./warning-budget.ts";
import type { WarningCode } from "./warning-codes.ts";

interface Host {
  readonly process?: {
    readonly emitWarning?: (message: string, options: { type: string; code: string }) => void;
    readonly on?: (event: "exit", listener: () => void) => unknown;
    readonly off?: (event: "exit", listener: () => void) => unknown;
  };
  readonly console?: { warn(message: string): void; error(message: string): void };
}

type Warning = readonly [fields: Fields & { readonly code: WarningCode }, message: string];

/** The subjects that have been emitted as process warnings. */
const warned = new WarningBudget();
/** The warnings of the plain `warnOnce`. They do not recur, so they are kept for the loggers of later clients. */
const processWarnings: Warning[] = [];
/** How many of `processWarnings` each logger has received. */
const received = new WeakMap<Logger, number>();
/** Has one entry for each open client with a logger. */
const attachments = new Set<{ readonly logger: Logger }>();
const logs = new WeakMap<Clock, ClientLog>();

/** Returns a client's log. Each client has its own clock object, which all its parts share, so the clock identifies it. */
export function logOf(clock: Clock): ClientLog {
  const log = logs.get(clock) ?? new ClientLog(clock);
  logs.set(clock, log);
  return log;
}

/** Routes one client's warnings and failures to its loggers. */
export class ClientLog {
  readonly #clock: Clock;
  readonly #attachments = new Set<{ readonly logger: Logger }>();
  readonly #warned = new WarningBudget();
  /** The warnings of a client that is still connecting. Null after `attach`. */
  #early: Warning[] | null = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call it when the client has connected, with or without a logger. Returns a function that detaches the logger. */
  attach(logger: Logger | undefined): () => void {
    const early = this.#early ?? [];
    this.#early = null;
    if (logger === undefined) return () => undefined;
    const attachment = { logger };
    attachments.add(attachment);
    this.#attachments.add(attachment);
    catchUp(logger);
    for (const warning of early) logSafely(logger, "warn", ...warning);
    return () => {
      attachments.delete(attachment);
      this.#attachments.delete(attachment);
    };
  }

  /** Ends the delivery of process-wide warnings. The client's own late warnings are still logged. */
  close(): void {
    for (const attachment of this.#attachments) attachments.delete(attachment);
  }

  get hasLogger(): boolean {
    return this.#attachments.size > 0;
  }

  /** Logs an entry without a process warning. */
  write(level: Level, fields: Fields, message: string): void {
    for (const logger of loggersOf(this.#attachments)) logSafely(logger, level, fields, message);
  }

  /** Emits and logs a warning that may recur, such as the start or end of an outage. */
  warn(message: string, code: WarningCode, fields?: Fields): void {
    emit(message, code);
    this.#log({ code, ...fields }, message);
  }

  /** Emits a warning once per process, and logs it once per client. */
  warnOnce(message: string, code: WarningCode, subject: string = message, fields?: Fields): void {
    const emitted = admit(warned, [{ code }, message], subject, this.#clock);
    if (emitted !== null) emit(emitted[1], emitted[0].code);
    const logged = admit(this.#warned, [{ code, ...fields }, message], subject, this.#clock);
    if (logged !== null) this.#log(...logged);
  }

  #log(...[fields, message]: Warning): void {
    if (this.#early === null) this.write("warn", fields, message);
    else if (this.#early.filter(([{ code }]) => code === fields.code).length < SUBJECTS_PER_CODE)
      this.#early.push([fields, message]);
  }
}

/**
 * Emits a warning and passes it to every logger. Does nothing if `subject` was already reported or the code has
 * reached its limit.
 * @param subject the deduplication key; pass it if the message varies with the data
 */
export function warnOnce(message: string, code: WarningCode, subject: string = message): void {
  const warning = admit(warned, [{ code }, message], subject);
  if (warning === null) return;
  emit(warning[1], warning[0].code);
  processWarnings.push([{ ...warning[0], scope: "process" }, warning[1]]);
  for (const logger of loggersOf(attachments)) catchUp(logger);
}

/** Emits a warning that may recur, and passes it to the logger of every open client. */
export function warn(message: string, code: WarningCode): void {
  emit(message, code);
  for (const logger of loggersOf(attachments)) logSafely(logger, "warn", { code, scope: "process" }, message);
}

/** Calls an application's logger. If it throws or rejects, that is reported once, as a process warning. */
export function logSafely(logger: Logger, level: Level, fields: Fields, message: string): void {
  const report = (error: unknown): void => {
    const problem = `logger.${level}() failed${isError(error) ? ` with ${JSON.stringify(error.message)}` : ""}`;
    const code = "QUORATE_LOGGER_ERROR";
    emitOnce(`${problem}, so ${JSON.stringify(message)} was not logged: fix the logger`, code, code);
  };
  try {
    const result = writeEntry(logger, level, fields, message) as { catch?(report: unknown): unknown } | undefined;
    result?.catch?.(report);
  } catch (error) {
    report(error);
  }
}

/** Emits a process warning, unless `subject` has had one, and returns whether it did. No logger receives it. */
export function emitOnce(message: string, code: WarningCode, subject: string = message): boolean {
  const warning = admit(warned, [{ code }, message], subject);
  if (warning !== null) emit(warning[1], warning[0].code);
  return warning?.[0].code === code;
}

/** Emits a process warning in Node, and writes to the console elsewhere. */
function emit(message: string, code: WarningCode): void {
  const host = globalThis as Host;
  if (host.process?.emitWarning === undefined) host.console?.warn(`QuorateWarning: ${message}`);
  else host.process.emitWarning(message, { type: "QuorateWarning", code });
}

/** Returns the warning if it is new, a notice instead of the first one over its code's limit, and otherwise null. */
function admit(budget: WarningBudget, warning: Warning, subject: string, clock?: Clock): Warning | null {
  const [{ code }] = warning;
  const verdict = budget.add(code, subject, clock);
  if (verdict !== "suppress") return verdict === "report" ? warning : null;
  const duration = clock === undefined ? "" : ` for ${SUPPRESSION_MS / 60_000} minutes`;
  return [
    { code: "QUORATE_WARNINGS_SUPPRESSED", suppressedCode: code },
    `${code} was reported for ${SUBJECTS_PER_CODE} subjects, so further ones are suppressed${duration}: fix their cause`,
  ];
}

function loggersOf(attached: typeof attachments): Set<Logger> {
  return new Set(Array.from(attached, ({ logger }) => logger));
}

function catchUp(logger: Logger): void {
  const missed = processWarnings.slice(received.get(logger));
  received.set(logger, processWarnings.length);
  for (const warning of missed) logSafely(logger, "warn", ...warning);
}

/** Writes a line to standard error, or to the console outside Node. */
export function writeError(line: string): void {
  (globalThis as Host).console?.error(line);
}

/** Calls `write` when the process exits, if the runtime reports that. Returns a function that cancels the call. */
export function writeOnExit(write: () => void): () => void {
  const host = globalThis as Host;
  host.process?.on?.("exit", write);
  return () => void host.process?.off?.("exit", write);
}
