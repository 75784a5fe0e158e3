/** A process of `crashes.extended.test.ts`. It runs alarms and messages, pays until it is told to stop, and reports each outcome. */
import { setTimeout as sleep } from "node:timers/promises";
import { defineAccounts, KEYS } from "./accounts.ts";
import { connectTo } from "./connect.ts";

const [name, target] = process.argv.slice(2);
let isPaying = true;
process.on("message", () => (isPaying = false)).on("disconnect", () => process.exit(1));
const q = await connectTo(JSON.parse(target), { sessionTtlMs: 3_000 });
const accounts = defineAccounts(q);
accounts.start();

const PAYMENTS = {
  message: (id, from, to) => accounts.get(from).pay(id, to),
  alarm: (id, from, to) => accounts.get(from).payLater(id, to, 300),
  // Its timeout is so short that many calls are repeated while they are in flight.
  async repeated(id, from, to) {
    for (let timeoutMs = 4; ; timeoutMs *= 2) {
      try {
        return await accounts.get(from, { callId: id, timeoutMs }).pay(id, to);
      } catch (error) {
        if (!["OUTCOME_UNKNOWN", "TIMEOUT", "UNAVAILABLE"].includes(error.code)) throw error;
      }
    }
  },
  transaction: (id, from, to) =>
    q.transaction(
      async (tx) => {
        await tx.on(accounts).get(from).debit(id);
        await tx.on(accounts).get(to).credit(id);
      },
      { attempts: 10 },
    ),
};

const paying = Object.entries(PAYMENTS).map(async ([kind, pay], at) => {
  for (let n = 0; isPaying; n++) {
    const id = `${name}.${at}.${n}`;
    const outcome = await pay(id, KEYS[(n + at) % KEYS.length], KEYS[(n + at + 1) % KEYS.length]).then(
      () => "acknowledged",
      (error) => error.code ?? String(error),
    );
    process.send({ id, kind, outcome });
    await sleep(100);
  }
});
await Promise.all(paying);
process.send("idle");
