/** Decides how the sleeps, receives and calls of a task end, from its mailbox and the time. */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { isBackoffEnded } from "../../format/step-backoffs.ts";
import {
  type ChildOutcome,
  decodeItem,
  idempotencyKey,
  type Message,
  PATHS,
  type Step,
} from "../../format/steps/step-format.ts";
import { MAX_LISTED_WAITS, NEVER, type Suspension } from "../../format/task/record.ts";
import type { StepLog } from "./step-log.ts";

type Sent = Pick<Message, "sentAt" | "viaSql">;

/** How a wait ends. */
export interface WaitEnding {
  /** When the event that ends it happened, in Unix milliseconds. */
  readonly at: number;
  /** Set if a group has settled at an unknown time up to `at`. */
  readonly isUndated?: boolean | undefined;
  /** When a member of that group has finished. Later ones may have expired. */
  readonly notBefore?: number | undefined;
  readonly fields: Pick<Step, "state"> &
    Partial<Pick<Step, "value" | "message" | "error" | "thrownCause" | "isReplaceable">>;
  readonly consumed: readonly ByteString[];
}

/** What a run knows of the group for which a `settled()` waits; see `../steps/group-settling.ts`. */
export interface Settling {
  /** Set once a check has found that the group has settled. */
  ending: WaitEnding | null;
  /** Returns null unless the group must be read before any wait ends. See `WaitConditions` for the arguments. */
  check(now: number, overdue: readonly number[]): Promise<void> | null;
  /** Discards what the checks have found. Members may be retried while the wait is not considered. */
  forget(): void;
}

/** A sleep, receive or call that has not ended, or a step that waits for its next attempt. */
export interface OpenWait {
  readonly step: Step;
  readonly call?: { readonly settling?: Settling };
}

export interface WaitConditions {
  readonly now: number;
  /** A receive may time out if it was due by then, because the mailbox has been read since. */
  readonly readAt: number;
  /** See `overdueTimes`. */
  readonly overdue: readonly number[];
}

/** Returns the due times of the sleeps and timeouts that are over. */
export function overdueTimes(waits: readonly OpenWait[], now: number): number[] {
  return waits.flatMap(({ step: { kind, dueAt = NEVER } }) => (kind !== "step" && dueAt <= now ? dueAt : []));
}

/** A message of `tx.send` gets its number late. If it was in time for a timer, it goes before a direct one that was not. */
function overtakes(message: Sent, other: Sent, overdue: readonly number[]): boolean {
  if (message.viaSql !== true || other.viaSql === true) return false;
  return overdue.some((dueAt) => message.sentAt <= dueAt && dueAt < other.sentAt);
}

/** The messages of a log by name, as of its last read. */
export class MessageIndex {
  readonly #log: StepLog;
  /** The paths under each prefix, newest first. */
  readonly #paths = new Map<ByteString, ByteString[]>();

  constructor(log: StepLog) {
    this.#log = log;
    for (const path of [...log.mailboxPaths].sort().reverse()) {
      if (!path.startsWith(PATHS.allMessages)) continue;
      const prefix = path.slice(0, path.lastIndexOf("/") + 1);
      const paths = this.#paths.get(prefix) ?? [];
      this.#paths.set(prefix, paths);
      paths.push(path);
    }
  }

  /** Returns the path of the next message that no step has taken, among those from the number `from`. */
  first(name: string, from = 0, overdue: readonly number[] = []): ByteString | undefined {
    const paths = this.#paths.get(PATHS.messages(name)) ?? [];
    while (paths.length > 0 && !this.#log.mailboxPaths.has(paths.at(-1) ?? "")) paths.pop();
    const isOpen = (path: ByteString): boolean => PATHS.numberOf(path) >= from && this.#log.mailboxPaths.has(path);
    const oldest = paths.findLast(isOpen);
    if (oldest === undefined || overdue.length === 0) return oldest;
    const read = (path: ByteString): Message => decodeItem<Message>(path, this.#log.data.get(path) ?? "");
    const message = read(oldest);
    if (overdue.every((dueAt) => message.sentAt <= dueAt)) return oldest;
    const viaSql = paths.findLast((path) => isOpen(path) && read(path).viaSql === true);
    return viaSql !== undefined && overtakes(read(viaSql), message, overdue) ? viaSql : oldest;
  }
}

/**
 * Returns the waits that can end now, earliest event first. Each may win a race, after which the others are no longer
 * awaited. So only the first takes a message, and a step starts only if no result precedes it.
 */
export function endingsOf<Wait extends OpenWait>(
  waits: readonly Wait[],
  log: StepLog,
  messages: MessageIndex,
  conditions: WaitConditions,
): readonly (readonly [Wait, WaitEnding])[] {
  let endings: (readonly [Wait, WaitEnding])[] = [];
  /** By the path of their next message. */
  const receives = new Map<ByteString | undefined, Wait[]>();
  for (const wait of waits) {
    const { step } = wait;
    if (step.kind === "receive") {
      const path = messages.first(step.name, step.firstMessage, conditions.overdue);
      if (receives.get(path)?.push(wait) === undefined) receives.set(path, [wait]);
      continue;
    }
    const ending = step.kind === "call" ? endOfCall(wait, log) : endOfSleep(step, conditions.now);
    if (ending !== null) endings.push([wait, ending]);
  }
  let oldest: readonly [Wait, WaitEnding] | undefined;
  for (const [path, named] of receives) {
    for (const each of endsOfReceives(named, log, path, conditions)) {
      if (each[1].fields.message === undefined) endings.push(each);
      else if (oldest === undefined || precedes(each[1], oldest[1], conditions.overdue)) oldest = each;
    }
  }
  if (oldest !== undefined) {
    const number = messageNumber(oldest[1]);
    endings = [...endings.filter(([{ step }]) => (step.afterMessage ?? -1) < number), oldest];
  }
  endings.sort(([a, first], [b, second]) => first.at - second.at || a.step.started - b.step.started);
  if (oldest !== undefined) precedeOverdueWaits(endings, oldest);
  for (const group of endings.filter(([, { isUndated }]) => isUndated)) placeUndated(endings, group, oldest);
  const firstResult = endings.findIndex(([{ step }]) => step.kind !== "step");
  const dependent = endings.findIndex(
    ([{ step }, { fields }], at) => at > firstResult && (fields.message !== undefined || step.kind === "step"),
  );
  return firstResult < 0 || dependent < 0 ? endings : endings.slice(0, dependent);
}

/**
 * Moves a message before the sleeps and timeouts that were over when they began, if it had been sent by then.
 * Otherwise the order of a race's members would decide between them.
 */
function precedeOverdueWaits<Entry extends readonly [OpenWait, WaitEnding]>(endings: Entry[], message: Entry): void {
  const sentAt = message[1].fields.message?.sentAt ?? NEVER;
  const position = endings.indexOf(message);
  const overdue = endings.findIndex(
    ([{ step }]) =>
      (step.kind === "sleep" || step.kind === "receive") && step.dueAt === step.startedAt && sentAt <= step.startedAt,
  );
  if (overdue >= 0 && overdue < position) endings.splice(overdue, 0, ...endings.splice(position, 1));
}

/**
 * A group whose time of settling is unknown follows a message that may have come first, and precedes the timers that it may have beaten.
 * If a timer precedes that message, the message cannot win either way.
 */
function placeUndated<Entry extends readonly [OpenWait, WaitEnding]>(
  endings: Entry[],
  group: Entry,
  message?: Entry,
): void {
  let position = endings.indexOf(group);
  endings.splice(position, 1);
  if (message !== undefined && (message[1].fields.message?.sentAt ?? NEVER) <= group[1].at)
    position = Math.max(position, endings.indexOf(message) + 1);
  const { notBefore = Number.NEGATIVE_INFINITY } = group[1];
  const timer = endings.findIndex((each) => isTimer(each) && each[1].at >= notBefore);
  endings.splice(timer < 0 ? position : Math.min(position, timer), 0, group);
}

export function isTimer([{ step }, { fields }]: readonly [OpenWait, WaitEnding]): boolean {
  return step.kind === "sleep" || fields.state === "timedOut";
}

function precedes(ending: WaitEnding, other: WaitEnding, overdue: readonly number[]): boolean {
  const [a, b] = [ending.fields.message, other.fields.message];
  if (a !== undefined && b !== undefined) {
    if (overtakes(a, b, overdue)) return true;
    if (overtakes(b, a, overdue)) return false;
  }
  return messageNumber(ending) < messageNumber(other);
}

/** The store numbers the messages in the order of their sends, whatever the senders' clocks say. */
function messageNumber({ fields }: WaitEnding): number {
  return PATHS.numberOf(fields.message?.path ?? "");
}

export function suspensionFor(waits: readonly Step[]): Suspension {
  return {
    dueMs: waits.reduce((earliest, { dueAt = NEVER }) => Math.min(earliest, dueAt), NEVER),
    // Messages come first, because they are what an operator can act on.
    waits: waits
      .toSorted((a, b) => Number(b.kind === "receive") - Number(a.kind === "receive"))
      .slice(0, MAX_LISTED_WAITS)
      .map(({ kind, name, dueAt, child }) => ({ kind, name, ...(dueAt && { dueAt }), ...(child && { child }) })),
  };
}

function endOfSleep(step: Step, now: number): WaitEnding | null {
  const { dueAt = NEVER } = step;
  // A timeout or message that is pending may have won a race before the backoff was ended.
  const at = isBackoffEnded(step) ? NEVER : dueAt;
  return dueAt <= now ? { at, fields: { state: "done" }, consumed: [] } : null;
}

/** Gives the message at `path` to one of the receives of its name, and times out those for which it is too late. */
function endsOfReceives<Wait extends OpenWait>(
  receives: readonly Wait[],
  log: StepLog,
  path: ByteString | undefined,
  { now, readAt }: WaitConditions,
): (readonly [Wait, WaitEnding])[] {
  const first = path === undefined ? null : { ...decodeItem<Message>(path, log.data.get(path) ?? ""), path };
  const number = path === undefined ? 0 : PATHS.numberOf(path);
  const endings: (readonly [Wait, WaitEnding])[] = [];
  let taker: Wait | null = null;
  for (const wait of receives) {
    const { dueAt = NEVER, seen = 0 } = wait.step;
    // A message that was there when the wait began, or before it is due, is in time, whatever its sender's clock says.
    if (first !== null && (first.sentAt <= dueAt || number < seen || now < dueAt)) {
      if (taker === null || wait.step.started < taker.step.started) taker = wait;
    } else if (dueAt <= readAt) {
      endings.push([wait, { at: dueAt, fields: { state: "timedOut", value: "null" }, consumed: [] }]);
    }
  }
  if (first === null || taker === null) return endings;
  const { value, rejection: _rejection, labels: _labels, ...message } = first;
  const { dueAt = NEVER, startedAt, firstStartedAt = startedAt } = taker.step;
  const at = Math.min(dueAt, Math.max(firstStartedAt, message.sentAt));
  return [...endings, [taker, { at, fields: { state: "done", value, message }, consumed: [message.path] }]];
}

function endOfCall({ step, call }: OpenWait, log: StepLog): WaitEnding | null {
  if (step.awaitsGroup) return call?.settling?.ending ?? null;
  const id = step.child?.id ?? idempotencyKey(step);
  const [path, resultPath] = [PATHS.outcome(id), PATHS.largeResult(id)];
  if (!log.mailboxPaths.has(path)) return null;
  const { at, error, thrownCause, isReplaceable, value } = decodeItem<ChildOutcome>(path, log.data.get(path) ?? "");
  const consumed = log.data.has(resultPath) ? [path, resultPath] : [path];
  if (error !== undefined) return { at, fields: { state: "failed", error, thrownCause, isReplaceable }, consumed };
  return { at, fields: { state: "done", value: value || (log.data.get(resultPath) ?? "") }, consumed };
}
