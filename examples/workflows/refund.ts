import { connect, NonRetryableError, type RunningStep } from "quorate";

await using q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");

const refunds = new Set<string>(); // The payment provider refunds once for each key.

const order = q.tasks.define("workflows/refunded-order", async (id: string, task) => {
  const refund = ({ key }: RunningStep): void => void refunds.add(key);
  task.onCancel("refund", refund);
  try {
    await task.step("charge", () => console.log(`charged ${id}`));
    await task.step("ship", () => Promise.reject(new NonRetryableError("sold out")));
  } catch {
    await task.step("refund", refund);
    await task.publish("refunded", true);
    await task.receive("feedback");
  }
});
await using _worker = order.start();

const handle = await order.submit("order-42");
await handle.published("refunded", { until: true });
await handle.cancel();
await handle.result().catch((error: { code: string }) => console.log(error.code));
console.log(`refunds: ${refunds.size}`);
