/** A renewal must notice that Redis has lost a hold, as it can in a failover, although the connection is intact. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { connect } from "../../../src/backends/redis/index.ts";
import { eventually } from "../../support/eventually.ts";
import { missing } from "../../support/programs.ts";
import { acquire, assertIncreasing, assertTaken, type Exclusive, LIMIT } from "../conformance/steps.ts";
import { REDIS, RedisServer } from "./server.ts";

describe("after Redis has lost its data", { skip: missing(REDIS), timeout: 300_000 }, () => {
  let server: RedisServer;
  before(async () => {
    server = await RedisServer.start();
  });
  after(() => server?.stop());

  const open = (sessionTtlMs: number) =>
    connect(`redis://${server.address}`, { sessionTtlMs, connectTimeoutMs: LIMIT.timeoutMs });
  const cases: Record<string, Exclusive[]> = {
    "a lock, a permit and a leadership": ["lock", "semaphore", "election"],
    "locks that are renewed in one batch": Array(20).fill("lock"),
  };

  for (const [title, kinds] of Object.entries(cases)) {
    test(`the former holder loses ${title}, and its successor keeps them`, async () => {
      await using former = await open(6_000);
      await using successor = await open(120_000);
      const acquireAll = (q) => Promise.all(kinds.map((kind, index) => acquire(q, kind, `held-${index}`)));
      const lost = await acquireAll(former);
      await server.cli("FLUSHALL");
      const taken = await acquireAll(successor);
      await eventually("every hold is lost", () => assert.ok(lost.every(({ held }) => !held)), { withinMs: 10_000 });
      for (const [index, kind] of kinds.entries()) {
        assertIncreasing(lost[index].fence, taken[index].fence);
        await lost[index].release(LIMIT);
        await assertTaken(former, kind, `held-${index}`);
      }
    });
  }
});
