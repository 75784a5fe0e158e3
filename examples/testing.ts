import assert from "node:assert/strict";
import { type Quorate, QuorateError } from "quorate";
import { testCluster } from "quorate/testing";

/** The code under test: prints pages while it holds the printer lock. */
async function print(q: Quorate, pages: number, printed: string[]): Promise<void> {
  await q.lock("printer").run(async (lock) => {
    for (let page = 1; page <= pages; page++) {
      await q.kv.put("printer/page", `${page}`, { lock });
      printed.push(`page ${page}`);
    }
  });
}

// Three in-memory members on a virtual clock.
await using cluster = await testCluster({ members: 3 });

// The job succeeds despite a leader crash.
const good: string[] = [];
const q = await cluster.connect();
await q.kv.put("printer/page", "0");
cluster.leader?.crash();
await print(q, 3, good);
console.log(good.join(", "));

// After the lock expires, fenced writes must fail.
const printed: string[] = [];
const lock = await q.lock("printer").acquire();
const waiting = (await cluster.connect()).lock("printer").acquire();
await cluster.expire(lock);
await assert.rejects(q.kv.put("printer/page", "4", { lock }), QuorateError);
console.log(
  "signal aborted:",
  lock.signal.aborted,
  "- next holder has a larger token:",
  (await waiting).fence > lock.fence,
);
await (await waiting).release();
await print(q, 1, printed);
console.log("next job:", printed.join(", "));

// A partitioned client detects the loss of its lock by its own clock.
const cut = await cluster.connect({ sessionTtlMs: 5_000 });
const held = await cut.lock("printer").acquire();
cluster.isolate(cut);
await cluster.advance(5_000);
console.log("held after the partition:", held.held);
