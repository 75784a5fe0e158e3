/** Background work. Every instance calls both functions, and the cluster decides which instance does what. */
import { setTimeout as sleep } from "node:timers/promises";
import { type GlobalTransaction, hasCode, type Quorate } from "quorate";
import { ACCOUNTS, SERVICES, type Service, TOTAL, TRANSACTION_MS } from "./model.ts";
import type { Services } from "./transfers.ts";

const OPTIONS = { timeoutMs: TRANSACTION_MS, attempts: 10 };

/** The instances of a service divide its accounts, and write a statement for each. */
export function writeStatements(
  q: Quorate,
  services: Services,
  service: Service,
  name: string,
  stop: AbortSignal,
): Promise<void> {
  const partitions = q.partitions(`${service}-statements`, { count: 4 });
  // If the handler throws, own() warns and starts it again.
  return partitions.own(
    async ({ partition, hold, signal }) => {
      const accounts = ACCOUNTS[service].filter((account) => partitions.partitionOf(account) === partition);
      const run = { partition, fence: String(hold.fence), accounts };
      while (!signal.aborted) {
        await q.transaction((tx) => tx.on(services[service]).call("statements", run), { ...OPTIONS, signal });
        await sleep(30_000, undefined, { signal });
      }
    },
    { value: name, instanceId: name, signal: stop },
  );
}

/** One elected instance checks the total. It reads in a transaction, so it never counts half of a transfer. */
export function audit(q: Quorate, services: Services, name: string, stop: AbortSignal): Promise<void> {
  async function sum(tx: GlobalTransaction): Promise<number> {
    let total = 0;
    for (const service of SERVICES) total += await tx.on(services[service]).call("total");
    return total;
  }

  return q.election("auditor").keepLeading(
    async (leadership, signal) => {
      while (!signal.aborted) {
        await sleep(5_000, undefined, { signal });
        try {
          const total = await q.transaction(sum, { ...OPTIONS, signal });
          const report = `${name} counted ${total} of ${TOTAL} at ${new Date().toISOString()}`;
          if (total !== TOTAL) console.error(`wrong total: ${report}`);
          await q.kv.put(total === TOTAL ? "audit/passed" : "audit/failed", report, { lock: leadership });
        } catch (error) {
          // keepLeading() handles an outage of the cluster. An outage of a service aborts the transaction.
          if (!hasCode(error, "TRANSACTION_ABORTED")) throw error;
          if (!signal.aborted) console.warn(`audit postponed: ${error.message}`);
        }
      }
    },
    name,
    { signal: stop },
  );
}
