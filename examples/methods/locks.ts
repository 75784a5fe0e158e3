// Pauses a lock holder for longer than its TTL, and lets it write after another client has acquired the lock.
import { connect, QuorateError } from "quorate";
import { check, checkEqual } from "./support/check.ts";
import { startStore } from "./support/cluster.ts";
import { Demo } from "./support/demo.ts";

await using demo = new Demo();
const { url } = await startStore(demo);
await using one = await connect(url, { sessionTtlMs: 4_000 });
await using two = await connect(url, { sessionTtlMs: 30_000 });
const name = "invoice/42";

/** An external resource that rejects stale fencing tokens. */
const ledger = {
  fence: 0n,
  entries: [] as string[],
  write(text: string, fence: bigint): string {
    if (fence < this.fence) return `rejected "${text}": stale fencing token`;
    this.fence = fence;
    this.entries.push(text);
    return `wrote "${text}"`;
  },
};

const lost = await one.lock(name).acquire({ timeoutMs: 30_000, detached: true });
console.log(ledger.write("paid by one", lost.fence));
check((await two.lock(name).tryAcquire()) === null, "two acquired the lock while one held it");

// Blocks this process, as a long garbage collection or SIGSTOP would.
Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6_000);
const { held } = lost;
console.log("still held:", held, "because of", codeOf(lost.signal.reason));
check(!held, "the holder did not notice that its lock had expired");

await using lock = await two.lock(name).acquire({ timeoutMs: 60_000, detached: true });
console.log("the next fencing token is larger:", lock.fence > lost.fence);
check(lock.fence > lost.fence, `the fencing token went from ${lost.fence} to ${lock.fence}`);
console.log(ledger.write("paid by two", lock.fence));
console.log(ledger.write("paid by one", lost.fence));
checkEqual("the ledger", ledger.entries, ["paid by one", "paid by two"]);

await two.kv.put("state", "paid by two", { lock });
await one.kv
  .put("state", "paid by one", { lock: lost })
  .catch((error: unknown) => console.log("the fenced write was rejected:", codeOf(error)));
checkEqual("the fenced key", (await two.kv.get("state"))?.value, "paid by two");

const isFree = (await one.lock(name).tryAcquire()) !== null;
console.log("free while two holds it:", isFree);
check(!isFree, "one acquired the lock while two held it");

function codeOf(error: unknown): string {
  return error instanceof QuorateError ? error.code : String(error);
}
