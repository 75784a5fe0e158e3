/**
 * Lets a closing client settle the messages that its consumers hold, while its session is still alive. Other consumers
 * cannot tell a claim that ends with its session from a crash, which counts as an attempt.
 *
 *     stop fetching ─▶ 100 ms ─▶ interrupt the attempts that can be repeated ─▶ up to 2 s ─▶ interrupt the rest
 *
 * `attempts/life-cycle.ts` decides what each of these events does to an attempt.
 */

import type { CallOptions } from "../../client/connection/store.ts";
import { graceMsOf, SHORT_GRACE_MS } from "../../client/context/grace.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { trackHeldWork } from "../../client/session/held-work.ts";
import { REVOKE_TIMEOUT_MS, type SessionSource } from "../../client/session/session.ts";
import type { Clock } from "../../environment.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import type { Policy, ShutdownEvent } from "./attempts/life-cycle.ts";
import type { MessageFailures } from "./message-failures.ts";

/** Why a last attempt fails that has outlasted the grace period. */
export const CLOSED_IN_LAST_ATTEMPT = "its client was closed during its last attempt, which may have had its effect";

/** An event of a shutdown, as a consumer reports it to each of its messages. */
export interface Interruption {
  readonly event: ShutdownEvent;
  readonly reason: QuorateError;
  readonly onShutdown: Policy["onShutdown"];
  readonly failures: MessageFailures;
}

/** Implements `ActiveConsumer.interrupt`. */
export function interruptAll<Given extends Interruption>(
  messages: Iterable<{ interrupt(interruption: Given): boolean }>,
  interruption: Given,
): boolean {
  return [...messages].map((message) => message.interrupt(interruption)).includes(true);
}

/** A consumer that is fetching or holds messages. */
export interface ActiveConsumer {
  /** Stops fetching. Resolves when no message is held. */
  stop(): Promise<void>;
  /** Reports the event to every attempt. Returns true if it lets one of them continue. */
  interrupt(event: ShutdownEvent, reason: QuorateError): boolean;
  holdsMessages(): boolean;
  /** The messages that the application may be processing. */
  unsettled(): Iterable<object>;
}

const active = new WeakMap<SessionSource, Set<ActiveConsumer>>();

/** Registers a consumer for `shutDownConsumers`. Returns a function that removes it. */
export function trackConsumer(sessions: SessionSource, consumer: ActiveConsumer): () => void {
  const consumers = active.get(sessions) ?? new Set();
  active.set(sessions, consumers.add(consumer));
  const untrack = trackHeldWork(sessions.store, () => consumer.unsettled());
  return () => {
    consumers.delete(consumer);
    untrack();
  };
}

/** Shuts down the consumers that use `sessions`. Never rejects. Handlers get at most half of a given timeout. */
export async function shutDownConsumers(sessions: SessionSource, options: CallOptions = {}): Promise<void> {
  const consumers = [...(active.get(sessions) ?? [])];
  if (consumers.length === 0) return;
  const { clock } = sessions.store;
  const reason = new QuorateError(
    "SESSION_CLOSED",
    GrpcStatus.cancelled,
    "the client was closed, and no longer holds its tasks and messages: stop processing them",
  );
  const stopped = Promise.allSettled(consumers.map((consumer) => consumer.stop()));
  const { timeoutMs } = options;
  const [startedAt, graceMs] = [clock.now(), graceMsOf(options)];
  const stopsBy = (ms: number): Promise<boolean> =>
    endsWithin(clock, stopped, { ...options, timeoutMs: Math.max(0, startedAt + ms - clock.now()) });
  if (await stopsBy(Math.min(SHORT_GRACE_MS, graceMs))) return;
  const extraMs = consumers.map((consumer) => consumer.interrupt("shortGrace", reason)).includes(true) ? graceMs : 0;
  if (await stopsBy(extraMs)) return;
  for (const consumer of consumers) consumer.interrupt("longGrace", reason);
  if (await stopsBy(timeoutMs ?? extraMs + REVOKE_TIMEOUT_MS)) return;
  if (!consumers.some((consumer) => consumer.holdsMessages())) return;
  logOf(sessions.store.clock).warnOnce(
    "q.close: the store did not confirm in time that tasks and messages were handed back; they are redelivered when the session expires, and running attempts may count as crashed",
    "QUORATE_NOT_HANDED_BACK",
  );
}

/** Returns whether `work` has resolved before the timeout or abort. */
export async function endsWithin(clock: Clock, work: Promise<unknown>, options: CallOptions): Promise<boolean> {
  using ctx = new OperationContext(clock, options);
  return await ctx.raceKeepingAlive(work).then(
    () => true,
    () => false,
  );
}
