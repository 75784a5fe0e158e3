import { listAndWatch } from "../../kv/list-and-watch.ts";
import { prefixRange } from "../../kv/requests.ts";
import type { DependencyResolver } from "./dependency-resolver.ts";
import type { KeyLimiter } from "./key-limiter.ts";
import type { KeyedPromoter } from "./keyed-promoter.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Receivers of the control signals that all workers of a task type watch. */
export interface SignalHandlers {
  readonly resolver: DependencyResolver;
  readonly limiter: KeyLimiter;
  readonly promoter: KeyedPromoter;
  /**
   * Called with true when a task's cancellation is requested, and with false when the request is deleted because the
   * task has finished.
   */
  readonly onCancellation: (id: string, isRequested: boolean) => void;
}

/**
 * Watches the task type's signal keys and dispatches their changes until `signal` is aborted.
 * @throws QuorateError if the watch fails permanently
 */
export async function watchControlKeys(
  { store, keys }: TaskTypeContext,
  { resolver, limiter, promoter, onCancellation }: SignalHandlers,
  signal: AbortSignal,
): Promise<void> {
  for await (const { events } of listAndWatch(store, prefixRange(keys.signals), { signal })) {
    for (const { type, kv } of events) {
      const control = keys.parseSignal(kv.key);
      switch (control?.type) {
        case "cancellation":
          onCancellation(control.id, type === "put");
          break;
        case "blocked":
          if (type === "put") resolver.onBlocked(control.id, kv);
          else resolver.onUnblocked(control.id);
          break;
        case "delay":
          promoter.notify();
          break;
        case "key":
          // A task may be admissible if the backlog marker was written, or if a slot or rate window was deleted.
          if ((type === "put") === (control.kind === "n")) limiter.notify(control.part);
          break;
        default:
      }
    }
  }
}
