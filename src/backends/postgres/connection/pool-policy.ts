/**
 * The pool's decisions, as pure functions of its state: which connection a statement gets, when a connection is opened,
 * and when a spare one is closed.
 */
import type { Purpose, QueueName } from "./loans.ts";

/** The connections for calls under a light load. With two, a read need not wait for a write's flush. */
export const LIGHT_CALLS = 2;
/**
 * A lease's statement that takes longer may be on a dead connection. One that waits longer opens another. A connection
 * that takes longer to open may be in a pooler's queue.
 */
export const OVERDUE_MS = 200;
/** Overdue renewals overlap, each on a connection of its own. The long poll also counts. */
const MAX_RESERVED = 4;
/**
 * Idle connections are closed after this long, except for one for calls and one for leases. A new one costs the server
 * as much as dozens of statements, because it compiles and plans each function again.
 */
const IDLE_MS = 30_000;
/** After a timeout, calls leave the last connection to leases for this long, unless a statement succeeds promptly. */
const CAUTION_MS = 10_000;

export interface PoolState {
  readonly now: number;
  /** The most connections for calls. */
  readonly maxCalls: number;
  /** The most connections for all purposes. At least 2. */
  readonly total: number;
  /** The number of connections that calls must leave to leases. */
  readonly reserved: 0 | 1;
  /** All connections, including those that are opening. */
  readonly connections: number;
  /** The connections that have responded. */
  readonly open: number;
  /** When each idle connection last responded. Calls take the last, and the others the first, so spare ones age in between. */
  readonly idle: readonly { readonly since: number }[];
  /** The connections in use. Those for background work also count as calls. */
  readonly loans: Readonly<Record<QueueName, number>>;
  /** When the oldest running statement for a lease got its connection. */
  readonly oldestLeaseAt: number | null;
  /** Whether the server has just refused a connection. */
  readonly isRefused: boolean;
  /** Whether some connections work, while a new one is overdue. */
  readonly isStalled: boolean;
  /** When a statement last timed out, or -Infinity if one has succeeded promptly since, or calls already share the only connection. */
  readonly timedOutAt: number;
  /** Whether the load has lasted long enough to open more connections. */
  readonly isBusy: boolean;
}

/** A number is the index of an idle connection. With `replace`, a connection must be closed before one is opened. */
export type Choice = number | "open" | "replace" | "wait";

/**
 * Chooses the connection for the next statement of a queue.
 * @param isOverdue whether a statement of the queue has waited for so long that it may open a connection under any load
 */
export function choose(state: PoolState, queue: QueueName, isOverdue: boolean): Choice {
  if (queue === "background" && state.loans.background >= backgroundLimit(state, isOverdue)) return "wait";
  const isCall = queue === "call" || queue === "background";
  const choice = isCall ? chooseForCall(state, isOverdue) : chooseReserved(state, queue, isOverdue);
  if (choice !== "open" || state.connections < state.total) return choice;
  return queue === "lease" && isOverdue ? "replace" : "wait";
}

/** Chooses an idle connection for a loan whose own is still opening. A lease trusts only one that has responded since. */
export function chooseSubstitute(state: PoolState, purpose: Purpose, loanedAt: number): number | null {
  return purpose === "call" ? idleForCall(state, true) : idleSince(state, loanedAt);
}

/** Returns the most connections that calls may use at once. */
export function callLimit({ maxCalls, total, reserved }: PoolState): number {
  return Math.min(maxCalls, total - reserved);
}

/**
 * Whether an idle connection should be closed.
 * @param isLoadGone whether the load for which the pool has grown is over
 */
export function isSurplus({ now, open, reserved }: PoolState, idleAt: number, isLoadGone: boolean): boolean {
  if (idleAt <= now - IDLE_MS) return open > 1 + reserved;
  return isLoadGone && open > LIGHT_CALLS + 1;
}

function backgroundLimit(state: PoolState, isOverdue: boolean): number {
  if (!isOverdue && !state.isBusy) return 1;
  const isFull = state.isRefused || state.isStalled;
  const available = Math.min(callLimit(state), isFull ? state.open - state.reserved : Number.POSITIVE_INFINITY);
  return Math.max(1, available - 1);
}

function chooseForCall(state: PoolState, isOverdue: boolean): Choice {
  const { call: calls, background } = state.loans;
  if (calls >= callLimit(state)) return "wait";
  const isFull = mustMakeDo(state) || state.isStalled;
  const idle = idleForCall(state, isFull);
  if (idle !== null) return idle;
  const isBehindBackground = calls > 0 && calls === background;
  const isLight = (calls < LIGHT_CALLS && state.connections <= LIGHT_CALLS) || isBehindBackground;
  return !isFull && (isLight || isOverdue || state.isBusy) ? "open" : "wait";
}

function chooseReserved(state: PoolState, purpose: Purpose, isOverdue: boolean): Choice {
  const { loans, oldestLeaseAt } = state;
  if (loans.lease + loans.longPoll >= MAX_RESERVED) return "wait";
  const first = state.idle.length > 0 ? 0 : null;
  if (mustMakeDo(state)) return first ?? "wait";
  if (oldestLeaseAt === null) return first ?? (isOverdue || !state.isStalled ? "open" : "wait");
  const overdueAt = oldestLeaseAt + OVERDUE_MS;
  if (purpose === "longPoll" || state.now < overdueAt) return first ?? (isOverdue ? "open" : "wait");
  // Only a connection that has responded since then is known to be alive.
  return idleSince(state, overdueAt) ?? "open";
}

/** After a refusal, only a pool without any connection tries again at once. */
function mustMakeDo({ isRefused, connections }: PoolState): boolean {
  return isRefused && connections > 0;
}

/**
 * Calls leave a connection to leases, unless it is the only one that the pool can get. Just after a timeout, the server may
 * be slow instead of full, and the next timeout would close that connection too.
 */
function idleForCall(state: PoolState, isFull: boolean): number | null {
  const { idle, loans, reserved, open } = state;
  const isSpare = idle.length + loans.lease + loans.longPoll > reserved;
  const mayBeSlow = !state.isRefused && state.now < state.timedOutAt + CAUTION_MS;
  return idle.length > 0 && (isSpare || (isFull && open === 1 && !mayBeSlow)) ? idle.length - 1 : null;
}

function idleSince({ idle }: PoolState, time: number): number | null {
  const at = idle.findIndex(({ since }) => since >= time);
  return at < 0 ? null : at;
}
