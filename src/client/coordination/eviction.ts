/**
 * Notices that another client has deleted a holder's key, which the session's renewals do not show. Leaderships and the
 * CLI's locks use it. Other locks are usually too short to be worth a watch.
 */
import { logOf } from "../../shared/arguments/warning.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { reasonOf } from "../context/error-message.ts";
import { OperationContext } from "../context/operation-context.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { evicted } from "./errors.ts";
import type { Hold } from "./hold.ts";
import { stateOf } from "./hold-state.ts";
import { throwKeyLost } from "./wait-queue.ts";

/** A successor may already be running, so the question whether the whole session was revoked gets little time. */
const LEASE_CHECK_MS = 250;

/**
 * Ends `hold` when its key is deleted: with `SESSION_LOST` if its lease was revoked, and otherwise with `EVICTED`. Only
 * a deletion ends it. A watch that fails is reported and started again.
 */
export function endOnEviction(hold: Hold): void {
  outsideTrace(() => watchKey(hold)).catch(() => undefined);
}

/** @throws QuorateError `ABORTED` if the hold ends during a pause */
async function watchKey(hold: Hold): Promise<void> {
  const { key, session, signal, what } = hold;
  const { store } = session;
  using ctx = new OperationContext(store.clock, { signal });
  while (!ctx.isDone && store.state.is !== "closed") {
    try {
      for await (const { kvs } of listAndWatch(store, { key, rangeEnd: "" }, { signal, background: true }, ["put"])) {
        if (kvs.get(key)?.createRevision !== Number(hold.fence)) return await end(hold);
      }
    } catch (error) {
      logOf(store.clock).warnOnce(
        `${what} cannot watch its key, so it may not notice if another client deletes it: ${reasonOf(error)}; check that the user may read the key`,
        "QUORATE_KEY_NOT_WATCHED",
        what,
      );
    }
    await ctx.sleep(session.ttlMs / 3, { background: true });
  }
}

async function end(hold: Hold): Promise<void> {
  const { session, what, signal } = hold;
  using ctx = new OperationContext(session.store.clock, { signal, timeoutMs: LEASE_CHECK_MS });
  // If the lease is gone, this ends the session, and with it the hold.
  await throwKeyLost(session, what, ctx).catch(() => undefined);
  stateOf(hold)?.lose(evicted(what));
}
