import type { RunningStep, RunningTask, TaskModule } from "quorate";

export interface Order {
  readonly item: string;
  /** The URL of the payment, shipping and mail services. */
  readonly services: string;
  readonly coolingOffMs: number;
  readonly approvalMs: number;
}

/** A worker can crash after a request and before its step is stored. The key lets the service detect the repeat. */
async function post(order: Order, path: string, body: string, { key, signal }: RunningStep): Promise<string> {
  const headers = { "idempotency-key": key };
  const response = await fetch(`${order.services}/${path}`, { method: "POST", headers, body, signal });
  if (!response.ok) throw new Error(`${path} failed with status ${response.status}`);
  return await response.text();
}

async function ship(order: Order, task: RunningTask): Promise<string> {
  const label = await task.step("label", (step) => post(order, "label", order.item, step));
  return await task.step("pickup", (step) => post(order, "pickup", label, step));
}

const handlers: TaskModule = (q) => {
  const shipping = q.tasks.type<Order, string>("shop/shipping");

  async function fulfil(order: Order, task: RunningTask): Promise<string> {
    const charge = await task.step("charge", (step) => post(order, "charge", order.item, step));
    await task.sleep("cooling-off", order.coolingOffMs);
    const approval = await task.receive<{ by: string }>("approval", { timeoutMs: order.approvalMs });
    if (approval === null) return await task.step("refund", (step) => post(order, "refund", charge, step));
    const pickup = await task.call("ship", shipping, order);
    await task.step("mail", (step) => post(order, "mail", pickup, step));
    return `${pickup}, approved by ${approval.by}`;
  }

  return {
    "shop/order": { handler: fulfil, steps: { timeoutMs: 60_000 } },
    "shop/shipping": { handler: ship, steps: { timeoutMs: 60_000 } },
  };
};

export default handlers;
