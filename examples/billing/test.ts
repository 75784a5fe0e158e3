// `npm run example billing/test`: runs the handlers on a simulated clock, with the database and the provider in memory.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { Decimal } from "decimal.js";
import { testCluster } from "quorate/testing";
import type { Accounts } from "./app/database.ts";
import { createHandlers } from "./app/handlers.ts";
import type { Provider } from "./app/provider.ts";
import { classes, scheduleMonthlyRun, taskTypes } from "./app/tasks.ts";

/** Signs Ada up at `start`. The log has the provider's calls, each with its date. */
async function signUp(t: TestContext, start: string, trialEnd: string) {
  const cluster = await testCluster({ members: 1, startDate: new Date(start) });
  t.after(() => cluster.close());
  const q = await cluster.connect({ classes });
  const price = { cents: 4900n, discount: new Decimal("0.15") };
  const ada = { id: "ada", email: "ada@example.com", ...price, trialEndsAt: new Date(trialEnd) };

  const log: string[] = [];
  const record = (line: string) => void log.push(`${new Date().toISOString().slice(5, 10)} ${line}`);
  const provider: Provider = {
    async charge(_, cents) {
      record(`charge ${cents}`);
      return { id: "renewal", cents };
    },
    refund: async ({ id, cents }) => record(`refund ${cents} of ${id}`),
    mail: async (_, subject) => record(subject),
  };
  let status = "trial";
  const accounts: Accounts = {
    setStatus: async (_, next) => void (status = next),
    addPayment: async () => {},
    markRefunded: async () => {},
    dueOn: async (date) => (status === "active" && ada.trialEndsAt < date ? [ada.id] : []),
  };

  const handlers = createHandlers(q, accounts, provider);
  const { subscription, monthly } = taskTypes(q);
  subscription.work(handlers.subscription);
  monthly.work(handlers.monthly);
  await scheduleMonthlyRun(q);
  void q.schedules.run();

  const handle = await subscription.submit(ada, { id: ada.id });
  const skipTo = (date: string) => cluster.advance(Date.parse(date) - cluster.date().getTime());
  return { q, handle, log, skipTo };
}

test("an unpaid trial gets its reminders, and a payment after its end is refunded", async (t) => {
  const { handle, log, skipTo } = await signUp(t, "2030-01-02T12:00Z", "2030-01-10T12:00Z");
  await skipTo("2030-01-11");
  await handle.send("paid", { id: "checkout", cents: 4900n });
  await skipTo("2030-01-13T13:00Z");
  await handle.result();
  assert.deepEqual(log, [
    "01-03 Days left in your trial: 7",
    "01-09 Days left in your trial: 1",
    "01-10 Your trial has ended",
    "01-11 refund 4900 of checkout",
  ]);
});

test("a trial that ended in the past gets no reminder", async (t) => {
  const { log, skipTo } = await signUp(t, "2030-01-02T12:00Z", "2029-06-01");
  await skipTo("2030-01-02T13:00Z");
  assert.deepEqual(log, ["01-02 Your trial has ended"]);
});

test("a customer is charged on the first of the month, and a cancellation refunds that charge", async (t) => {
  const { handle, log, skipTo } = await signUp(t, "2030-01-31T12:00Z", "2030-01-31T18:00Z");
  await handle.send("paid", { id: "checkout", cents: 4900n });
  await skipTo("2030-02-02");
  await handle.send("cancel");
  await skipTo("2030-02-02T01:00Z");
  assert.deepEqual(log, ["02-01 charge 4165", "02-02 refund 4165 of renewal"]);
});

test("a paused schedule charges nothing, even after a restart and a resume", async (t) => {
  const { q, handle, log, skipTo } = await signUp(t, "2030-01-31T12:00Z", "2030-01-31T18:00Z");
  await handle.send("paid", { id: "checkout", cents: 4900n });
  await q.schedules.pause("monthly");
  await scheduleMonthlyRun(q);
  await skipTo("2030-02-01T07:00Z");
  await q.schedules.resume("monthly");
  await skipTo("2030-02-01T08:00Z");
  assert.deepEqual(log, []);
});
