/** Runs the tasks of `tx.send` beside a worker, once its type has had one; see `../../sending-tasks.ts`. */
import type { Service } from "../../store/service.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";

export function sendingWorker({ consumer, startSending, typeContext: { state } }: TaskWorkerParts): Service {
  let worker: ReturnType<typeof startSending> | undefined;
  return {
    section: "notices",
    onScanned(): void {
      state.hasSendingMarker ??= false;
    },
    onEvent(signal, _kv, exists): void {
      if (signal.type !== "sending" || !exists) return;
      state.hasSendingMarker = true;
      if (worker !== undefined || consumer.closing) return;
      worker = startSending();
      // Both workers stop together, and `close` reports the error.
      worker.ended.catch(() => consumer.close());
    },
    close: () => worker?.drain(),
  };
}
