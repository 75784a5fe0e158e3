/**
 * Lets a closing client hand back the messages that its consumers hold, while its session is still alive. Other
 * consumers cannot tell a claim that ends with its session from a crash, which counts as an attempt.
 */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { warnOnce } from "../../shared/arguments/warning.ts";
import type { CallOptions } from "../connection/store.ts";
import { OperationContext } from "../context/operation-context.ts";
import { REVOKE_TIMEOUT_MS, type SessionSource } from "../session/session.ts";

/** A consumer that is fetching or holds messages. */
export interface ActiveConsumer {
  /** Stops fetching, and aborts the running attempts with `reason`. Resolves when no message is held. */
  shutDown(reason: QuorateError): Promise<void>;
  holdsMessages(): boolean;
}

const active = new WeakMap<SessionSource, Set<ActiveConsumer>>();

/** Registers a consumer for `shutDownConsumers`. Returns a function that removes it. */
export function trackConsumer(sessions: SessionSource, consumer: ActiveConsumer): () => void {
  const consumers = active.get(sessions) ?? new Set();
  active.set(sessions, consumers.add(consumer));
  return () => void consumers.delete(consumer);
}

/** Shuts down the consumers that use `sessions`. Never rejects, and by default gives up after `REVOKE_TIMEOUT_MS`. */
export async function shutDownConsumers(sessions: SessionSource, options: CallOptions = {}): Promise<void> {
  const consumers = [...(active.get(sessions) ?? [])];
  if (consumers.length === 0) return;
  const reason = new QuorateError(
    "SESSION_CLOSED",
    GrpcStatus.cancelled,
    "the client was closed, and its tasks and messages were handed back: stop processing them",
  );
  const stopped = Promise.allSettled(consumers.map((consumer) => consumer.shutDown(reason)));
  const { timeoutMs = REVOKE_TIMEOUT_MS } = options;
  using ctx = new OperationContext(sessions.store.clock, { ...options, timeoutMs });
  await ctx.race(stopped).catch(() => {
    if (!consumers.some((consumer) => consumer.holdsMessages())) return;
    warnOnce(
      "q.close: the store did not confirm in time that tasks and messages were handed back; they are redelivered when the session expires, and running attempts may count as crashed",
      "QUORATE_NOT_HANDED_BACK",
    );
  });
}
