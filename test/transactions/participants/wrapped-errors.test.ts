/** A branch's errors inside the application's own. The tests in `test/transactions/databases/` use real ones. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import { httpParticipant, kvParticipant, participantHandler, Quorate } from "../../../src/core.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";
import { markBranchError } from "../../../src/transactions/branch-errors.ts";
import { conflict } from "../../../src/transactions/databases/errors.ts";

const secret = "correct horse battery staple";
const open = () =>
  new Quorate(new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() }));

for (const way of ["directly", "in a service"]) {
  test(`a wrapped deadlock is retried, and a wrapped lock timeout or a cycle of causes is not, ${way}`, async () => {
    await using q = open();
    await using store = open();
    const errors = [];
    const fail = (transaction) => {
      const cause = conflict("accounts", new Error("locked"));
      if (errors.length < 2) markBranchError(cause, transaction, "deadlock");
      errors.push(new Error("Failed query", { cause }));
      cause.cause.cause = errors.at(-1);
      throw errors.at(-1);
    };
    const work = (_keys, { transaction }) => fail(transaction);
    const handler = participantHandler(kvParticipant("accounts", store.kv), { secret, work });
    const fetch = (url, init) => handler(new Request(url, init));
    const service = httpParticipant("accounts", "http://accounts", { secret, fetch });
    const run = (tx) =>
      way === "directly"
        ? tx
            .on(q.kv)
            .get("a")
            .then(() => fail(tx.name))
        : tx.on(service).call("pay");
    const { cause, retryable } = await q.transaction(run, { attempts: 9 }).catch((error) => error);
    await handler.close();
    assert.deepEqual([errors.length, retryable], [3, false]);
    assert.ok(way === "directly" ? cause === errors[2] : cause.code === "REFUSED");
  });
}
