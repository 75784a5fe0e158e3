/** A worker of the recipe "Context, errors and transactions" that can stop at each statement of its transactions. */
import { AsyncLocalStorage } from "node:async_hooks";
import { connect } from "../../src/backends/postgres/index.ts";
import type { HookedStep } from "../../src/index.ts";

export const POINTS = ["charge", "onCancel: refund"].flatMap((step) =>
  ["before BEGIN", "after INSERT", "before COMMIT", "after COMMIT"].map((place) => `${step} ${place}`),
);

/** A task's tenant names its point. `onPoint` gets the task's ID, and the step waits for its promise. */
export async function startWorker({ hooks, pool }, { defineOrder }, onPoint) {
  const steps = new AsyncLocalStorage<HookedStep>();
  const reach = async (place) => {
    const { id, name, labels } = steps.getStore();
    if (labels.tenant === `${name} ${place}`) await onPoint(id);
  };
  pool.on("connect", (client) => {
    const query = client.query.bind(client);
    client.query = (...args) => {
      const statement = typeof args[0] === "string" && /^(BEGIN|COMMIT|INSERT(?= INTO ledger))/.exec(args[0])?.[0];
      if (!statement) return query(...args);
      const run = async () => {
        await reach(`before ${statement}`);
        const result = await query(...args);
        await reach(`after ${statement}`);
        return result;
      };
      return run();
    };
  });
  const step = (call, next) => steps.run(call, () => hooks.step(call, next));
  const q = await connect(process.env.DATABASE_URL, { hooks: { ...hooks, step }, sessionTtlMs: 5_000 });
  const order = defineOrder(q);
  return { q, order, start: () => order.start({ concurrency: 10 }) };
}
