import { listAndWatch } from "../../kv/list-and-watch.ts";
import { prefixRange } from "../../kv/requests.ts";
import type { DependencyResolver } from "./dependency-resolver.ts";
import type { KeyLimiter } from "./key-limiter.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** What a worker does about what all workers of a type are told. */
export interface SignalHandlers {
  readonly resolver: DependencyResolver;
  readonly limiter: KeyLimiter;
  /** Somebody wants a task to end, or it has ended. */
  readonly onCancellation: (id: string, isRequested: boolean) => void;
}

/** Hands on what the type's small keys tell, until the signal is aborted. @throws QuorateError why it cannot go on */
export async function watchControlKeys(
  { store, keys }: TaskTypeContext,
  { resolver, limiter, onCancellation }: SignalHandlers,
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
        case "key":
          // A mark that is put, or a slot or window that is gone: one may come in.
          if ((type === "put") === (control.kind === "n")) limiter.notify(control.part);
          break;
        default:
      }
    }
  }
}
