/**
 * Logs the loss of a session. Whatever ends with the session adds itself to the report at that moment, so nothing is
 * tracked while the session is alive.
 */
import type { Clock } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { LeaseId } from "../../shared/wire/kv.ts";
import type { Store } from "../connection/store.ts";
import { messageOf } from "../context/error-message.ts";
import type { Stall } from "./renewal.ts";

interface LostSession {
  readonly id: LeaseId;
  readonly ttlMs: number;
  readonly store: Pick<Store, "clock">;
}

interface Interrupted {
  readonly tasks: string[];
  readonly messages: string[];
  readonly locks: string[];
  omitted: number;
}

const CODE = "QUORATE_SESSION_LOST";
const MAX_NAMES_PER_KIND = 20;

const interrupted = new WeakMap<LostSession, Interrupted>();

function interruptedIn(session: LostSession): Interrupted {
  const found = interrupted.get(session) ?? { tasks: [], messages: [], locks: [], omitted: 0 };
  interrupted.set(session, found);
  return found;
}

export function addToLossReport(session: LostSession, kind: "tasks" | "messages" | "locks", name: string): void {
  const found = interruptedIn(session);
  if (found[kind].length < MAX_NAMES_PER_KIND) found[kind].push(name);
  else found.omitted += 1;
}

function describeStall({ minMs, maxMs }: Stall): string {
  return `the event loop was blocked, or the process paused, for ${minMs} to ${maxMs} ms`;
}

/** For a lock that is lost without a session: it has its own lease or claim, or its key was deleted. */
export function reportLostLock(clock: Clock, lock: string, why: string, stall: Stall | null): void {
  const message = `${lock} is no longer held: ${why}${stall === null ? "" : `; ${describeStall(stall)}`}`;
  logOf(clock).write("warn", { code: CODE, blockedMs: stall?.minMs ?? 0, locks: [lock] }, message);
}

/** Call it after the session's listeners. */
export function reportLoss(session: LostSession, why: string, err: QuorateError, stall: Stall | null): void {
  const { ttlMs, store } = session;
  const id = session.id.toString(16);
  const found = interruptedIn(session);
  const work = [...found.tasks, ...found.messages];
  const parts = [`session ${id} (TTL ${ttlMs} ms) was lost: ${why}`];
  if (stall !== null) parts.push(describeStall(stall));
  else if (err.cause !== undefined) parts.push(`last error: ${messageOf(err.cause)}`);
  if (work.length > 0) parts.push(`interrupted: ${work.join(", ")}`);
  if (found.locks.length > 0) parts.push(`no longer held: ${found.locks.join(", ")}`);
  if (found.omitted > 0) parts.push(`${found.omitted} more not listed`);
  if (stall !== null) parts.push("move blocking work to another thread or process, or raise sessionTtlMs (--ttl)");
  const fields = { session: id, ttlMs, blockedMs: stall?.minMs ?? 0, ...found, err };
  const log = logOf(store.clock);
  // A lock's holder learns of the loss from its signal. Interrupted work has no caller to tell.
  if (work.length > 0) log.warn(parts.join("; "), CODE, fields);
  else log.write("warn", { code: CODE, ...fields }, parts.join("; "));
}
