/** Tests a service's failed calls, late commits, typed operations and `drain()`, on in-memory stores. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { z } from "zod";
import { MemoryServer } from "../../../src/client/connection/testing/memory-server.ts";
import { MemoryStore } from "../../../src/client/connection/testing/memory-store.ts";
import {
  hasCode,
  httpParticipant,
  kvParticipant,
  participantHandler,
  Quorate,
  serviceOperation,
  serviceOperations,
} from "../../../src/core.ts";
import { nodeClock } from "../../../src/shared/node/clock.ts";
import { nodeRandom } from "../../../src/shared/node/random.ts";

const secret = "correct horse battery staple";
const open = () =>
  new Quorate(new MemoryStore(new MemoryServer(nodeClock), { clock: nodeClock, random: nodeRandom() }));
const caught = (call) => call.then(() => "ok").catch(({ code }) => code);
const OPERATIONS = {
  put: (keys, key) => keys.put(key, "kept"),
  get: async (keys, key) => (await keys.get(key))?.value,
  async fail(keys, key) {
    await keys.get(key);
    await keys.put(key, "refused");
    throw new Error("not enough money");
  },
};

function setUp(t, { operations = {}, locking = {}, wrap = (participant) => participant, ...options } = {}) {
  const warn = t.mock.method(process, "emitWarning", () => undefined);
  const [q, store, name] = [open(), open(), `s${crypto.randomUUID()}`];
  const work = serviceOperations({ ...OPERATIONS, ...operations });
  const handler = participantHandler(wrap(kvParticipant(name, store.kv, locking)), { secret, work, ...options });
  const link = { send: (request) => handler(request) };
  t.after(async () => {
    await q.close();
    await handler.close();
    await store.close();
  });
  return {
    q,
    store,
    handler,
    link,
    service: httpParticipant(name, "http://service", {
      secret,
      fetch: (url, init) => link.send(new Request(url, init)),
    }),
    warnings: () => warn.mock.calls.map((call) => call.arguments[1].code),
    stored: async () =>
      (await Array.fromAsync(store.kv.range({ prefix: "k" }))).map(({ key, value }) => `${key}=${value}`),
  };
}

for (const locking of ["optimistic", "pessimistic"]) {
  for (const commit of ["alone", "2pc", "3pc"]) {
    test(`a service undoes only the failed calls (${locking}, ${commit})`, async (t) => {
      const { q, service, stored, warnings } = setUp(t, { locking: { locking } });
      const run = (calls) =>
        q.transaction(
          async (tx) => {
            if (commit !== "alone") await tx.on(q.kv).put("order", "invoice");
            const results = [];
            for (const [name, key] of calls)
              results.push(
                await tx
                  .on(service)
                  .call(name, key)
                  .catch(({ code }) => code),
              );
            return results;
          },
          { protocol: commit === "3pc" ? "3pc" : "2pc" },
        );
      assert.deepEqual(
        await run([
          ["fail", "k1"],
          ["fail", "k2"],
        ]),
        ["REFUSED", "REFUSED"],
      );
      assert.deepEqual(await stored(), []);
      const results = await run([
        ["put", "k1"],
        ["fail", "k1"],
        ["fail", "k2"],
        ["get", "k1"],
        ["put", "k3"],
      ]);
      assert.deepEqual(results, [null, "REFUSED", "REFUSED", "kept", null]);
      assert.deepEqual(await stored(), ["k1=kept", "k3=kept"]);
      assert.deepEqual(warnings(), []);
    });
  }
}

test("a service refuses the writes of code that continues after its call has failed", async (t) => {
  const { promise: resumed, resolve: resume } = Promise.withResolvers();
  let late;
  const race = (keys) => {
    late = resumed.then(() => keys.put("k1", "late"));
    return Promise.all([late, keys.put("k2", "in flight"), Promise.reject(new Error("sold out"))]);
  };
  const { q, service, stored } = setUp(t, {
    operations: { race },
    locking: { locking: "pessimistic" },
  });
  await q.transaction(async (tx) => {
    assert.equal(await caught(tx.on(service).call("race")), "REFUSED");
    resume();
    await assert.rejects(late, /the call that received this handle has ended/);
    await tx.on(service).call("put", "k3");
  });
  assert.deepEqual(await stored(), ["k3=kept"]);
});

test("a service undoes a call whose result is too large, or that has not awaited its handle", async (t) => {
  const operations = {
    async large(keys, length) {
      await keys.put(`k${length}`, "kept");
      return "x".repeat(length);
    },
    async hasty(keys) {
      await keys.put("k1", "half");
      keys.put("k2", "half").catch(() => undefined);
    },
  };
  const { q, service, stored } = setUp(t, { operations, locking: { locking: "pessimistic" } });
  const fitting = 1024 ** 2 - '{"body":""}'.length;
  await q.transaction(async (tx) => {
    assert.equal(await caught(tx.on(service).call("large", fitting + 1)), "RESPONSE_TOO_LARGE");
    assert.equal(await caught(tx.on(service).call("large", fitting)), "ok");
    await assert.rejects(tx.on(service).call("hasty"), /await every one/);
  });
  assert.deepEqual(await stored(), [`k${fitting}=kept`]);
});

test("what a failed call has read must still hold at the commit", async (t) => {
  const { q, store, service } = setUp(t);
  const running = q.transaction(async (tx) => {
    await caught(tx.on(service).call("fail", "k1"));
    await tx.on(q.kv).put("order", "invoice");
    await store.kv.put("k1", "deposit");
  });
  await assert.rejects(running, (error) => hasCode(error.cause, "CONFLICT"));
});

const withBranch = (fields) => (participant) => ({
  ...participant,
  begin: async (...args) => ({ ...(await participant.begin(...args)), ...fields }),
});
for (const [title, fields, code] of [
  ["has no savepoints", { savepoint: undefined }, "BRANCH_OVER"],
  ["has changes that no rollback undoes", { irreversibleChanges: "a mail was sent" }, "PARTIALLY_COMMITTED"],
] as const) {
  test(`after a failed call, a branch that ${title} can only abort`, async (t) => {
    const { q, service, stored, handler } = setUp(t, { wrap: withBranch(fields) });
    for (const isAlone of [true, false]) {
      const codes = [];
      const error = await q
        .transaction(async (tx) => {
          if (!isAlone) await tx.on(q.kv).put("order", "invoice");
          for (const name of ["put", "fail", "put"]) codes.push(await caught(tx.on(service).call(name, "k1")));
        })
        .catch((thrown) => thrown);
      assert.deepEqual(codes, ["ok", "REFUSED", code]);
      assert.equal(hasCode(error, "TRANSACTION_ABORTED") ? error.cause.code : error.code, code);
    }
    await handler.drain();
    assert.deepEqual([await stored(), await q.kv.get("order")], [[], null]);
  });
}

test("a participant without savepoints is named as the reason for the abort", async (t) => {
  const { q, service } = setUp(t, { wrap: withBranch({ savepoint: undefined }) });
  const running = q.transaction((tx) => caught(tx.on(service).call("fail", "k1")));
  await assert.rejects(running, { message: /not enough money.*has no savepoints; give its branches a savepoint\(\)/ });
});

/** Moves the service's monotonic clock forward by two minutes while it handles one operation. */
function delay(t, { link, handler }, operation, { afterFirstCopy = false } = {}) {
  link.send = async (request) => {
    if (!request.url.endsWith(`/${operation}`)) return await handler(request);
    if (afterFirstCopy) await handler(request.clone());
    const now = performance.now();
    const mock = t.mock.method(performance, "now", () => now + 120_000);
    return await handler(request).finally(() => mock.mock.restore());
  };
}

test("a sole participant's commit is refused after the transaction's timeout, and not before", async (t) => {
  const setup = setUp(t);
  const put = (key, timeoutMs) => setup.q.transaction((tx) => tx.on(setup.service).call("put", key), { timeoutMs });
  delay(t, setup, "commit-alone");
  await assert.rejects(put("k1", 60_000), { code: "TRANSACTION_ABORTED", message: /after the transaction's timeout/ });
  await put("k2", 600_000);
  delay(t, setup, "commit-alone", { afterFirstCopy: true });
  await put("k3", 60_000);
  assert.deepEqual(await setup.stored(), ["k2=kept", "k3=kept"]);
});

test("a request's own timeout is no deadline for its branch", async (t) => {
  const setup = setUp(t);
  delay(t, setup, "commit-alone");
  const branch = await setup.service.begin("quorate-1", { timeoutMs: 60_000 });
  await branch.handle.call("put", "k1");
  await branch.commitAlone({});
  assert.deepEqual(await setup.stored(), ["k1=kept"]);
});

test("drain() waits for open branches and a commit in progress, keeps serving, and ignores prepared branches", async (t) => {
  const { promise: released, resolve: release } = Promise.withResolvers();
  const { promise: committing, resolve: onCommit } = Promise.withResolvers();
  const commitAlone = () => {
    onCommit();
    return released;
  };
  const { service, handler, warnings } = setUp(t, { wrap: withBranch({ commitAlone }) });
  await handler.drain();
  const [prepared, aborted] = [await service.begin("quorate-1", {}), await service.begin("quorate-2", {})];
  let isDrained = false;
  const drained = handler.drain({ timeoutMs: 600_000 }).then(() => (isDrained = true));
  const alone = await service.begin("quorate-3", {});
  await prepared.handle.call("put", "k1");
  assert.equal(await prepared.prepare({}), "yes");
  await aborted.rollback({});
  const committed = alone.commitAlone({});
  await committing;
  await nextTurn();
  assert.equal(isDrained, false);
  release();
  await Promise.all([committed, drained]);
  assert.deepEqual(warnings(), []);
});

test("drain() warns at its timeout, and rejects for its signal or a bad option", async (t) => {
  const { service, handler, warnings } = setUp(t);
  const branch = await service.begin("quorate-1", {});
  await handler.drain({ timeoutMs: 1 });
  assert.deepEqual(warnings(), ["QUORATE_OPEN_BRANCHES"]);
  const stop = new AbortController();
  const draining = handler.drain({ signal: stop.signal });
  stop.abort(new Error("stop now"));
  await assert.rejects(draining, /stop now/);
  await assert.rejects(handler.drain({ timeoutMs: "soon" }), { code: "INVALID_ARGUMENT" });
  await branch.handle.call("put", "k1");
});

test("an operation receives its schema's output, and a bad name or input names the remedy", async (t) => {
  const input = z.object({ count: z.int(), unit: z.string().default("kg") });
  const weigh = serviceOperation((_keys, { count, unit }, { path }) => `${path} ${count} ${unit}`, { input });
  const { q, service } = setUp(t, { operations: { weigh } });
  await q.transaction(async (tx) => {
    const call = (name, body) => tx.on(service).call(name, body);
    await assert.rejects(call("weigh", { count: "2" }), { code: "INVALID_ARGUMENT", message: /input of weigh.*count/ });
    for (const name of ["wiegh", "constructor", "__proto__"])
      await assert.rejects(call(name), { code: "NOT_FOUND", message: /use one of put, get, fail, weigh/ });
    assert.equal(await call("weigh", { count: 2 }), "weigh 2 kg");
  });
  for (const operations of [undefined, [], new Map(), { weigh: input }])
    assert.throws(() => serviceOperations(operations), { code: "INVALID_ARGUMENT" });
  assert.throws(() => serviceOperations({ weigh }, { input }), /wrap its operation in serviceOperation/);
  assert.throws(() => serviceOperation(() => 1, { input: {} }), { code: "INVALID_ARGUMENT" });
});
