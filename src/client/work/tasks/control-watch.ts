import { follow } from "../../kv/list-and-watch.ts";
import { prefixRange } from "../../kv/requests.ts";
import type { Joiner } from "./dependency-resolver.ts";
import type { Gate } from "./key-limiter.ts";
import type { TaskPlace } from "./type-context.ts";

/** What a worker does about what all workers of a type are told. */
export interface SignalHandlers {
  readonly joiner: Joiner;
  readonly gate: Gate;
  /** Somebody wants a task to end, or it has ended. */
  readonly cancelled: (id: string, wanted: boolean) => void;
}

/** Hands on what the type's small keys tell, until the signal is aborted. @throws QuorateError why it cannot go on */
export async function followSignals(
  { store, keys }: TaskPlace,
  { joiner, gate, cancelled }: SignalHandlers,
  signal: AbortSignal,
): Promise<void> {
  for await (const { events } of follow(store, prefixRange(keys.signals), { signal })) {
    for (const { type, kv } of events) {
      const told = keys.signalOf(kv.key);
      switch (told?.is) {
        case "cancellation":
          cancelled(told.id, type === "put");
          break;
        case "blocked":
          if (type === "put") joiner.blocked(told.id, kv);
          else joiner.gone(told.id);
          break;
        case "key":
          // A mark that is put, or a slot or window that is gone: one may come in.
          if ((type === "put") === (told.kind === "n")) gate.told(told.part);
          break;
        default:
      }
    }
  }
}
