/**
 * The life cycle of a running attempt, as one pure function from its phase and an event to the next phase and an action.
 * Tasks, batches, queues, topics and brokers report events to it, and perform its actions.
 *
 *     held ──the handler ends, or settles──▶ settling ──commit──▶ over
 *       │ ◀─────────────refuse──────────────────┘ │                 ▲
 *       └───────shutdown, timeout, cancel, loss───┴─────────────────┘
 *
 * An attempt's signal is aborted when it is over. An outcome that was reached before that stands. A later one is ignored,
 * because a handler may return early when its signal is aborted.
 */

import { assert } from "../../../errors.ts";

export type Phase = "held" | "settling" | "over";

/**
 * What a shutdown does to a running attempt.
 * - `"finish"`: it continues after a `drain()` has timed out. `close()` aborts it after 2 s, and a last attempt then fails
 *   instead of running again.
 * - `"requeue"`: it is aborted when a `drain()` times out, or 100 ms after `close()`. It runs again without using an attempt,
 *   even with `attempts: 1`.
 */
export type ShutdownPolicy = "finish" | "requeue";

export type ShutdownEvent =
  | "drainTimeout"
  /** The drain of a host that is about to close its client, such as a Nest application, has timed out. */
  | "hostTimeout"
  /** The client closes, and then its two grace periods end (`../shutdown.ts`). */
  | "close"
  | "shortGrace"
  | "longGrace";

/**
 * `throwFinal` is an error that must not be retried. `throwStored` is the error of a stored step, which every replay would
 * throw again. `throwInBatch` is one that any item of a batch may have caused.
 */
export type HandlerEvent = "return" | "continue" | "snooze" | "throw" | "throwFinal" | "throwStored" | "throwInBatch";

/** How the run of a task's handler has ended. `undecryptable` is stored data that no key can decrypt. */
export type RunEvent = HandlerEvent | "suspend" | "undecryptable";

/**
 * `abort` is a timeout of the attempt, or an error that its handler must not catch. `handOver` happens between steps.
 * `postpone` means that this worker cannot run the task, and another worker or a later deploy may.
 */
export type AbortEvent = "suspend" | "cancel" | "abort" | "deadline" | "handOver" | "postpone" | "lose";

export type AttemptEvent =
  | ShutdownEvent
  | RunEvent
  | AbortEvent
  /** The visibility timeout has ended. */
  | "expire"
  /** A request of the attempt has failed, and another attempt may succeed. */
  | "storeError"
  /** The application begins a settlement of its choice, which is then committed or refused. */
  | "settle"
  | "commit"
  | "refuse";

export type Action =
  | "complete"
  | "fail"
  | "cancel"
  /** Counts the attempt. The next one starts after a backoff, or with `redeliver` at once. */
  | "retry"
  | "redeliver"
  /** These do not count it. `split` keeps the claim for a smaller batch. */
  | "release"
  | "snooze"
  | "postpone"
  | "suspend"
  | "continue"
  | "split"
  /** Writes nothing. The store or broker redelivers the message, and counts the attempt. */
  | "abandon";

/** What the attempts of one consumer have in common. */
export interface Policy {
  readonly source: "task" | "queue" | "topic" | "broker";
  /** `manual` is a consumer without a handler. */
  readonly onShutdown: ShutdownPolicy | "default" | "manual";
}

export interface Facts extends Policy {
  /** Whether its handler may have been called. */
  readonly hasStarted: boolean;
  readonly isLast: boolean;
  /** Whether its handler has used something through which it can notice an abort. Only the default policy asks. */
  readonly isAbortable: boolean;
  /** Whether its handler was called together with other items. */
  readonly isInBatch?: boolean;
  /** Whether steps are running. A shutdown can interrupt them even if their handler has ended. */
  readonly hasWorkLeft?: boolean;
}

export interface Transition {
  readonly phase: Phase;
  readonly action: Action | null;
}

type Selection = (attempt: Facts) => boolean;

const all: Selection = () => true;
const none: Selection = () => false;
const notLast: Selection = ({ isLast }) => !isLast;
const abortableAndNotLast: Selection = ({ isAbortable, isLast }) => isAbortable && !isLast;
const abortableOrNotLast: Selection = ({ isAbortable, isLast }) => isAbortable || !isLast;

/** Which attempts an event interrupts. The rows of the sources are their defaults, which released programs rely on. */
const INTERRUPTED = {
  finish: { drainTimeout: none, hostTimeout: none, shortGrace: none },
  requeue: { drainTimeout: all, hostTimeout: all, shortGrace: all },
  manual: { drainTimeout: none, hostTimeout: none, shortGrace: notLast },
  task: { drainTimeout: abortableOrNotLast, hostTimeout: abortableOrNotLast, shortGrace: abortableAndNotLast },
  queue: { drainTimeout: none, hostTimeout: abortableAndNotLast, shortGrace: abortableAndNotLast },
  topic: { drainTimeout: none, hostTimeout: none, shortGrace: abortableAndNotLast },
  broker: { drainTimeout: none, hostTimeout: none, shortGrace: abortableAndNotLast },
} as const;

/** For the events whose transition is the same for every attempt. */
export const ANY_ATTEMPT: Facts = {
  source: "queue",
  onShutdown: "default",
  hasStarted: true,
  isLast: false,
  isAbortable: false,
};

/** Returns null if the event changes nothing. */
export function advance(phase: Phase, event: AttemptEvent, attempt: Facts): Transition | null {
  if (phase === "over") return null;
  const settle = phase === "held" ? settling : ignored;
  const interrupt = phase === "held" || attempt.hasWorkLeft === true ? over : ignored;
  const abort = phase === "held" ? over : overWithOutcome;
  const { isLast, hasStarted } = attempt;
  switch (event) {
    case "settle":
      return settle(null);
    case "commit":
      return phase === "settling" ? over(null) : null;
    case "refuse":
      return phase === "settling" ? { phase: "held", action: null } : null;
    case "return":
      return settle("complete");
    case "continue":
    case "snooze":
      return settle(event);
    case "throw":
      return settle(isLast ? "fail" : "retry");
    case "throwFinal":
    case "throwStored":
    case "undecryptable":
      return settle("fail");
    case "throwInBatch":
      return settle(isLast ? "fail" : "split");
    case "suspend":
    case "cancel":
      return abort(event);
    case "abort":
      // Without a delay, the items of a batch that has timed out are suspects, and so each runs alone.
      return abort(isLast ? "fail" : attempt.isInBatch === true ? "redeliver" : "retry");
    case "deadline":
      return abort("fail");
    case "handOver":
      return abort("release");
    case "postpone":
      // It also replaces an outcome, which the handler has reached with the wrong code or data.
      return over("postpone");
    case "lose":
      return abort("abandon");
    case "expire":
      return interrupt(hasStarted ? "redeliver" : "release");
    case "storeError":
      return interrupt(hasStarted && isLast ? "redeliver" : "release");
    case "close":
      return hasStarted ? null : interrupt(handBack(attempt));
    case "drainTimeout":
    case "hostTimeout":
    case "shortGrace": {
      const row = INTERRUPTED[attempt.onShutdown === "default" ? attempt.source : attempt.onShutdown];
      return row[event](attempt) ? interrupt(handBack(attempt)) : null;
    }
    case "longGrace":
      return interrupt(hasStarted && isLast && attempt.onShutdown !== "requeue" ? "fail" : handBack(attempt));
  }
}

/** Returns what an event does to an attempt that is held. */
export function actionOf(event: AttemptEvent, attempt: Facts): Action | null {
  return advance("held", event, attempt)?.action ?? null;
}

/** The event that decides what becomes of a task, and its action. */
export interface Conclusion {
  readonly event: AttemptEvent;
  readonly action: Action;
}

/**
 * Decides between the end of a task's run and the event that has aborted it. A message needs no such call, but a task's
 * steps can outlast either event, and each one that is stored renews the task's attempts. So call it when they have ended.
 */
export function conclude(ending: RunEvent, abortedBy: AbortEvent | ShutdownEvent | null, attempt: Facts): Conclusion {
  const event = abortedBy !== null && overrules(abortedBy, ending) ? abortedBy : ending;
  const action = actionOf(event, attempt);
  assert(action !== null, "the event that has ended an attempt has no action");
  return { event, action };
}

function overrules(abortedBy: AbortEvent | ShutdownEvent, ending: RunEvent): boolean {
  if (abortedBy === "lose" || abortedBy === "postpone") return true;
  if (abortedBy === "suspend" || ending === "return" || ending === "continue") return false;
  return ending === "throw" || (abortedBy !== "abort" && abortedBy !== "deadline");
}

function handBack({ source, onShutdown }: Policy): Action {
  return source === "broker" && onShutdown !== "requeue" ? "abandon" : "release";
}

const settling = (action: Action | null): Transition => ({ phase: "settling", action });
const over = (action: Action | null): Transition => ({ phase: "over", action });
const overWithOutcome = (): Transition => over(null);
const ignored = (): null => null;
