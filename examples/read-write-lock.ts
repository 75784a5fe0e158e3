import { connect } from "quorate";

await using q = await connect(process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379");
const lock = q.readWriteLock("guide/catalogue", { label: "example" });
const order: string[] = [];

// Readers share the lock.
const first = await lock.read.acquire();
const second = await lock.read.acquire();
console.log("two readers:", first.held && second.held);
console.log("writer admitted:", (await lock.write.tryAcquire()) === null ? "no" : "yes");

// The writer waits for both readers. A later reader queues behind it, which prevents starvation.
const writing = lock.write.run(async (hold) => {
  order.push("writer");
  await q.kv.put("guide/catalogue/version", "2", { lock: hold });
});
await waitForRequests(3);
const reading = lock.read.run(async () => {
  order.push("late reader");
});
await waitForRequests(4);
console.log("reader admitted ahead of a waiting writer:", (await lock.read.tryAcquire()) === null ? "no" : "yes");

await first.release();
order.push("first reader left");
await second.release();
order.push("second reader left");
await Promise.all([writing, reading]);
console.log(order.filter((event) => !event.endsWith("left")).join(", then "));
console.log("holders and waiters:", (await lock.status()).length);

/** Waits until the lock has this many holders and waiters. */
async function waitForRequests(count: number): Promise<void> {
  while ((await lock.status()).length < count);
}
