/**
 * The interface of the two-phase commit state machines. Each machine is a pure function of plain data. Its caller
 * stores the state, passes in events and performs the effects.
 *
 * A machine serves one **slot**, which runs one transaction at a time. The transactions of a slot are numbered by
 * **epochs**, which only increase and are never reused, even after a crash. So (slot, epoch) identifies a transaction
 * permanently, and every message, record and effect carries its epoch. The machine does not know its slot: the caller
 * names the slots, and uses the name to route each message to a machine.
 *
 * This module must not depend on a real clock, network, disk or database.
 */

/** Identifies a coordinator or a participant. */
export type ProcessId = string;

/** The sequence number of a transaction within its slot, starting at 1. */
export type Epoch = number;

export type Outcome = "committed" | "aborted";

/**
 * An action for the caller to perform. Effects are ordered, which enforces **persist before send**: a forced write is a
 * barrier, and every effect after it (in the same step or a later one) waits until that record and all earlier ones are
 * durable.
 */
export type Effect<Message, Record> =
  /**
   * Appends a record to the machine's log. Unless `forced` is set, no effect waits for the record to become durable.
   */
  | { readonly type: "write"; readonly record: Record; readonly forced: boolean }
  /** Sends a message, which may be lost, delayed or duplicated. */
  | { readonly type: "send"; readonly to: ProcessId; readonly message: Message }
  /** Participants only: requests the resource's vote, which is delivered as an "answered" event. */
  | { readonly type: "ask"; readonly epoch: Epoch }
  /**
   * The outcome of a transaction. A coordinator reports it to the caller that is waiting for the transaction. A
   * participant applies it to the resource before performing any later effect. The effect may be repeated after a
   * crash, so its handling must be idempotent.
   */
  | { readonly type: "outcome"; readonly epoch: Epoch; readonly outcome: Outcome };

export interface Step<State, Message, Record> {
  readonly state: State;
  readonly effects: readonly Effect<Message, Record>[];
}

/**
 * The state machine of one protocol role. `Durable` is the machine's log folded into a single value, which may replace
 * the log at any time.
 */
export interface Machine<State extends Timers, Event, Message, Record, Durable> {
  /** The durable state of an empty log. */
  readonly blank: Durable;
  fold(durable: Durable, record: Record): Durable;
  /**
   * Builds the state from the log at every start, including the first.
   * @param now monotonic time in milliseconds
   */
  recover(durable: Durable, now: number): Step<State, Message, Record>;
  /**
   * Processes one event. Any message is tolerated, but misuse by the local caller fails an assertion.
   * @param now monotonic time in milliseconds
   */
  step(state: State, event: Event, now: number): Step<State, Message, Record>;
}

/** The times at which a machine needs a "tick" event. Early or extra ticks are harmless. */
export interface Timers {
  /** When to retransmit messages that may have been lost, or null if there are none. */
  readonly resendAt: number | null;
  /** When the machine stops waiting and takes its timeout transition, or null if it waits indefinitely. */
  readonly limitAt: number | null;
}

/** Returns the timer that has expired, or null if neither has. If both have, the timeout ("limit") takes precedence. */
export function dueTimer({ resendAt, limitAt }: Timers, now: number): "limit" | "resend" | null {
  if (limitAt !== null && now >= limitAt) return "limit";
  return resendAt !== null && now >= resendAt ? "resend" : null;
}

/** Returns the time of the next tick, or null if no timer is set. */
export function wakeAt({ resendAt, limitAt }: Timers): number | null {
  if (resendAt === null || limitAt === null) return resendAt ?? limitAt;
  return Math.min(resendAt, limitAt);
}
