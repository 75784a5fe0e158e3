/** Runs the tasks of `tx.send` and the relays of `tx.submit` beside a worker, once its type has had one; see `../../sending-tasks.ts`. */
import type { Service } from "../../store/service.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";

export function sendingWorker({ consumer, startSending, typeContext: { state } }: TaskWorkerParts): Service {
  const workers = new Map<string, ReturnType<typeof startSending>>();
  return {
    section: "notices",
    onScanned(): void {
      state.hasSendingMarker ??= false;
    },
    onEvent(signal, _kv, exists): void {
      if ((signal.type !== "sending" && signal.type !== "submitting") || !exists) return;
      if (signal.type === "sending") state.hasSendingMarker = true;
      if (workers.has(signal.type) || consumer.closing) return;
      const worker = startSending(signal.type);
      workers.set(signal.type, worker);
      // Both workers stop together, and `close` reports the error.
      worker.ended.catch(() => consumer.close());
    },
    async close(): Promise<void> {
      await Promise.all(Array.from(workers.values(), (worker) => worker.drain()));
    },
  };
}
