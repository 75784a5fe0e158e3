import { connect, QuorateError } from "quorate";

const endpoints = process.env.QUORATE_ENDPOINTS ?? "http://127.0.0.1:2379";
// Two clients. The first loses its locks after four seconds without a renewal.
await using one = await connect(endpoints, { sessionTtlMs: 4_000 });
await using two = await connect(endpoints, { sessionTtlMs: 30_000 });
const name = "guide/invoice/42";

/** An external resource that rejects stale fencing tokens. */
const ledger = {
  fence: 0n,
  write(text: string, fence: bigint): string {
    if (fence < this.fence) return `rejected "${text}": stale fencing token`;
    this.fence = fence;
    return `wrote "${text}"`;
  },
};

// run() acquires and releases. Pass `lock.signal` to operations that should stop if the lock is lost.
await one.lock(name).run(
  async (lock) => {
    console.log(ledger.write("paid by one", lock.fence));
    // A fenced write checks lock ownership in the same transaction.
    await one.kv.put("guide/invoice/42/state", "paid", { lock });
  },
  { timeoutMs: 30_000 },
);

// The holder pauses for longer than its TTL.
const lost = await one.lock(name).acquire({ timeoutMs: 30_000, detached: true });
const next = two.lock(name, { label: "two" }).acquire({ timeoutMs: 60_000, detached: true });
while ((await two.lock(name).status()).waiting.length === 0);
blockEventLoop(6_000);
console.log("still held:", lost.held, "because of", codeOf(lost.signal.reason));

// The second client acquires the lock with a larger fencing token.
await using lock = await next;
console.log("the next fencing token is larger:", lock.fence > lost.fence);
console.log(ledger.write("paid by two", lock.fence));
// A delayed write from the former holder is rejected.
console.log(ledger.write("paid by one", lost.fence));
await one.kv
  .put("guide/invoice/42/state", "paid twice", { lock: lost })
  .catch((error: unknown) => console.log("the fenced write was rejected:", codeOf(error)));

console.log("free while two holds it:", (await one.lock(name).tryAcquire()) !== null);

function codeOf(error: unknown): string {
  return error instanceof QuorateError ? error.code : String(error);
}

/** Simulates a long garbage collection or SIGSTOP. */
function blockEventLoop(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
