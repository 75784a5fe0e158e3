/**
 * A saga worker that moves money from one account to another, applying each step once. It prints the key of each step
 * call.
 *
 *     node worker.ts http://127.0.0.1:2379
 */
import { connect } from "../../../../src/api/connect.ts";
import { saga } from "../../../../src/transactions/saga/plan.ts";
import { storeBarrier } from "../../../../src/transactions/tcc/store-barrier.ts";

const q = await connect((process.argv[2] ?? "").split(","), { sessionTtlMs: 3_000 });
const barrier = storeBarrier(q.kv, "bank");
const add = async (key: string, account: string, by: number): Promise<void> => {
  process.stdout.write(`${key}\n`);
  await barrier.once(key, async (tx) => {
    tx.put(account, String(Number((await tx.get(account))?.value ?? 0) + by));
  });
  // Makes the call long enough for the test to kill the process in the middle of it.
  await new Promise((resolve) => setTimeout(resolve, 50));
};
const retry = { baseMs: 50, maxMs: 1_000, attempts: 1_000 };
q.sagas.define(
  "move",
  saga<number>()
    .step("take", {
      run: (by, { key }) => add(key, "from", -by),
      compensate: (by, { key }) => add(key, "from", by),
      retry,
    })
    .step("give", { run: (by, { key }) => add(key, "to", by), retry }),
  { concurrency: 4 },
);
setInterval(() => undefined, 60_000);
