/**
 * Reports a worker that `replace` cannot reach, because a hot reload has also opened another client.
 *
 * The worker registry shows it. That needs no state in the process, so it also works if the reload has evaluated this
 * library again, and the workers of other stores and of closed clients are not in it.
 */

import { processIdentity } from "../../client/connection/process-identity.ts";
import { prefixEnd, rangeRequest } from "../../client/kv/requests.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import type { Layout } from "../storage/layout.ts";
import { decodeRegistration } from "./worker-registry.ts";

/** Gives a `close()` that the reload does not await time to unregister its workers. */
const DELAY_MS = 1_000;
const CALL = { timeoutMs: 10_000 };
const MAX_WORKERS = 1_000;
/** A hot reload stays in its thread. Each worker thread needs a client of its own. */
const SAME_THREAD = ["host", "pid", "timeOrigin", "threadId"] as const;

/** Where the workers of a task type or the consumers of a queue register. */
export interface Registry {
  readonly sessions: SessionSource;
  readonly layout: Layout;
}

/** @param source the task type or queue */
export function checkEarlierClients(registry: Registry, source: string, consumer: { readonly closing: boolean }): void {
  const { store } = registry.sessions;
  if (processIdentity(store)?.timeOrigin === undefined) return;
  const check = async (): Promise<void> => {
    if (consumer.closing || !(await hasOtherClient(registry))) return;
    logOf(store.clock).warnOnce(
      `${source} was started with replace, but an earlier client of this process still runs it, so the old handler ` +
        "also gets work; replace drains only the workers of its own client. After a hot reload, reuse the client by " +
        "keeping it on globalThis, or close() the earlier one",
      "QUORATE_DUPLICATE_WORKER",
    );
  };
  // The check is optional, and the worker reports an outage.
  outsideTrace(() => store.clock.after(DELAY_MS, () => void check().catch(() => undefined)));
}

async function hasOtherClient({ sessions, layout: { registrations } }: Registry): Promise<boolean> {
  const { store, id } = await sessions.current(CALL);
  const own = processIdentity(store);
  const request = rangeRequest(registrations, { rangeEnd: prefixEnd(registrations), limit: MAX_WORKERS });
  return (await store.range(request, CALL)).kvs.some((kv) => {
    const other = decodeRegistration(kv);
    return kv.lease !== id && SAME_THREAD.every((field) => other[field] === own?.[field]);
  });
}
