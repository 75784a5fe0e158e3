/** The messages of `quorate worker`: plain text, JSON lines, or entries for the module's logger. */

import type { TaskFailed } from "../../core.ts";
import type { Logger } from "../../environment.ts";
import { asOneObject, type Fields, type Level, loggerOf } from "../../shared/arguments/log-entry.ts";
import { logSafely } from "../../shared/arguments/warning.ts";
import { toTaskError } from "../../work/display.ts";
import { errorLines } from "../commands/task-details.ts";
import { escapeText } from "../commands/work-arguments.ts";
import { oneLine } from "../failure.ts";
import { ProgressLine } from "../format/progress-line.ts";
import type { Terminal } from "../terminal.ts";

export class WorkerLog {
  /** If undefined, messages are plain text. */
  logger: Logger | undefined;
  readonly progress: ProgressLine;
  readonly #terminal: Terminal;

  constructor(terminal: Terminal, isJson: boolean) {
    this.#terminal = terminal;
    this.progress = new ProgressLine(terminal);
    if (isJson) this.logger = withProcessWarnings(loggerOf((...entry) => terminal.err(`${jsonLine(...entry)}\n`)));
  }

  /** As plain text, the message goes to standard output. */
  status(fields: Fields, message: string): void {
    if (this.logger === undefined) this.#terminal.out(`${message}\n`);
    else this.write("info", fields, message);
  }

  /** As plain text, the message goes to standard error. */
  write(level: Level, fields: Fields, message: string): void {
    this.progress[Symbol.dispose]();
    if (this.logger === undefined) this.#terminal.err(`${message}\n`);
    else logSafely(this.logger, level, fields, message);
  }

  failure({ type, id, attempt, reason, error, willRetry }: TaskFailed): void {
    // The client itself passes final failures to its logger.
    if (this.logger !== undefined && !willRetry) return;
    const heading = `${escapeText(type)} ${escapeText(id)}: attempt ${attempt} failed, ${willRetry ? "will retry" : "giving up"}`;
    const details = this.logger === undefined ? errorLines(toTaskError(error ?? reason)) : [];
    this.write("warn", { taskType: type, taskId: id, attempt, reason, err: error }, [heading, ...details].join("\n  "));
  }
}

function jsonLine(level: Level, fields: Fields, msg: string): string {
  const line = (rest: Fields): string =>
    JSON.stringify({ level, time: new Date(), ...rest, message: undefined, msg }, (_, value: unknown) =>
      typeof value === "bigint" ? String(value) : value,
    );
  try {
    return line(asOneObject(fields, msg));
  } catch (error) {
    // A handler can throw any value, such as a circular one.
    return line({ ...fields, err: { message: `cannot be written as JSON: ${oneLine(error)}` } });
  }
}

/** Logs process warnings instead of Node, which prints them as text. */
function withProcessWarnings(logger: Logger): Logger {
  const printer = process.listeners("warning").find(({ name }) => name === "onWarning");
  if (printer === undefined) return logger;
  // The client logs a warning and also emits it, on the next tick.
  const justLogged = new Set<string>();
  process.off("warning", printer).on("warning", ({ name, message, code }: NodeJS.ErrnoException) => {
    if (!justLogged.has(message)) logger.warn({ code: code ?? name }, message);
  });
  return {
    ...logger,
    warn: (fields, message) => {
      if (justLogged.add(message).size === 1) setImmediate(() => justLogged.clear());
      logger.warn(fields, message);
    },
  };
}
