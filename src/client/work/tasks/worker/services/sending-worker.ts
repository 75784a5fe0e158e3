/** Runs the tasks of `tx.send` beside a worker, once its type has had one; see `../../sending-tasks.ts`. */
import type { Service } from "../../store/service.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";

export function sendingWorker({ consumer, startSending }: TaskWorkerParts): Service {
  let worker: ReturnType<typeof startSending> | undefined;
  return {
    onEvent(signal, _kv, exists): void {
      if (signal.type !== "sending" || !exists || worker !== undefined || consumer.closing) return;
      worker = startSending();
      // Both workers stop together, and `close` reports the error.
      worker.ended.catch(() => consumer.close());
    },
    close: () => worker?.drain(),
  };
}
