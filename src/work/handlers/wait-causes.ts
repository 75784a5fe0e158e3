/** The causes of endless waits that queues, tasks and schedules share. */
import type { Store } from "../../client/connection/store.ts";
import { callerScopes, type HandlerPool } from "../../client/context/guesses/caller-scope.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { monitorWait, type WaitCause, type WaitHost } from "../../client/context/stuck-waits.ts";
import { getPrefixOp, readNamed } from "../../client/kv/multi-read.ts";
import { getOp } from "../../client/kv/requests.ts";
import type { Layout } from "../storage/layout.ts";
import { sampleWorkerOp, totalOutage } from "./outages/registered-outages.ts";

/**
 * Returns why nothing consumes a queue or task type, or null.
 * @param subject the queue or task type
 * @param problem the start of the message
 */
export async function unservedCause(
  { store, layout }: { readonly store: Store; readonly layout: Layout },
  subject: string,
  problem: string,
  ctx: OperationContext,
): Promise<WaitCause | null> {
  const reads = {
    paused: getOp(layout.paused),
    consumers: getPrefixOp(layout.consumers, { countOnly: true }),
    registrations: sampleWorkerOp(layout),
  };
  const { paused, consumers, registrations } = await readNamed(store, reads, ctx);
  const outage = await totalOutage({ store, layout }, registrations.kvs, ctx.callOptions());
  if (outage !== undefined) {
    // The reason may be encrypted, and does not belong in another process's log.
    const message = `${problem}, but every worker of ${subject} is unavailable (${outage.code}): read the reason in the task's status or in \`quorate workers\``;
    return { code: "QUORATE_WORKERS_UNAVAILABLE", subject, message };
  }
  if (consumers.count === 0 && paused.count === 0 && registrations.kvs.length > 0) {
    const message = `${problem}, but every worker of ${subject} is paused: call resume() on one`;
    return { code: "QUORATE_PAUSED", subject, message };
  }
  if (consumers.count === 0) return noWorker(subject, problem, paused.count > 0);
  if (paused.count === 0) return null;
  return { code: "QUORATE_PAUSED", subject, message: `${problem}, but ${subject} is paused: call resume() on it` };
}

export function noWorker(subject: string, problem: string, isPaused = false): WaitCause {
  const worker = subject.startsWith("queue") ? "consumer" : "worker";
  const rest = isPaused ? " and is paused: start one, and call resume()" : ": start one, or check the name's spelling";
  return { code: "QUORATE_NO_WORKER", subject, message: `${problem}, but ${subject} has no ${worker}${rest}` };
}

/** Monitors a `drain()` or `pause()` that comes from one of the handlers that it waits for. */
export function monitorDrain(host: WaitHost, pool: HandlerPool, call = "drain()"): Disposable | null {
  const handler = callerScopes().at(-1);
  if (handler?.pool !== pool) return null;
  const subject = pool.type === undefined ? "a processor" : `a worker of task type ${JSON.stringify(pool.type)}`;
  const message = `${call} of ${subject} waits for the handler that called it; if the handler awaits ${call}, neither ends: call it without await, or outside the handler`;
  return monitorWait(host, subject, () => (handler.isActive ? { code: "QUORATE_SELF_WAIT", subject, message } : null));
}
