import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { type MemoryClient, MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../../src/client/kv/requests.ts";
import { refused } from "../../../src/transactions/saga/errors.ts";
import { type SagaPlan, type StepContext, saga } from "../../../src/transactions/saga/plan.ts";

interface TestClient extends MemoryClient {
  readonly q: Quorate;
  readonly sleep: (ms: number) => Promise<void>;
}

function createClient(world: MemoryWorld): TestClient {
  const client = world.client();
  const { store } = client;
  return {
    ...client,
    q: new Quorate(store, { sessionTtlMs: 4_000 }),
    sleep: (ms) => new Promise((done) => store.clock.after(ms, done)),
  };
}

const RETRY = { baseMs: 10, maxMs: 20, attempts: 3 };

/**
 * Returns a factory of steps that record their calls in `calls`. Each call then runs `fail`, which may throw or wait.
 */
function recordingSteps(
  calls: string[],
  fail: (call: string, context: StepContext<unknown>) => unknown = () => undefined,
) {
  const record = async (call: string, context: StepContext<unknown>): Promise<string> => {
    calls.push(call);
    await fail(call, context);
    return `${call} of ${context.key}`;
  };
  const step = (name: string) => ({
    run: (_: number, context: StepContext<unknown>) => record(name, context),
    compensate: (_: number, context: StepContext<unknown>) => record(`un${name}`, context),
    retry: RETRY,
    compensateRetry: RETRY,
  });
  return { step };
}

test("steps run in order, and each receives the outputs of the earlier steps", async () => {
  const world = new MemoryWorld();
  const { q } = createClient(world);
  const seen: string[] = [];
  const plan = saga<{ readonly amount: number }>()
    .step("a", {
      run: async ({ amount }, { key, attempt, outputs }) => {
        // @ts-expect-error Only the outputs of earlier steps are available.
        assert.equal(outputs.b, undefined);
        return { amount, key, attempt };
      },
    })
    .parallel({
      b: { run: (_, { outputs }) => outputs.a.amount + 1 },
      c: { run: (_, { outputs, branch }) => `${outputs.a.amount} ${branch}` },
    })
    .pivot()
    .step("d", {
      run: (_, { outputs, fence }) => {
        const sum: number = outputs.b + outputs.c.length;
        seen.push(`${sum}`);
        return fence > 0n;
      },
    });
  const orders = q.sagas.define("order/eu", plan, { keepMs: 60_000 });
  const order = await world.runUntil(orders.start({ amount: 7 }, { id: "4 2" }));
  assert.equal(order.duplicate, false);
  // @ts-expect-error The amount must be a number.
  await assert.rejects(world.runUntil(orders.start({ amount: "a lot", count: Promise.resolve(1) })), {
    code: "INVALID_ARGUMENT",
    message: /a Promise at \.count/,
  });
  const { startedAt } = await world.runUntil(order.status());
  assert.deepEqual(await world.runUntil(order.result()), {
    a: { amount: 7, key: `saga/order%2Feu/4%202@${startedAt}/a/run`, attempt: 1 },
    b: 8,
    c: `7 saga/order%2Feu/4%202@${startedAt}/c`,
    d: true,
  });
  assert.equal(seen.length, 1);
  const again = await world.runUntil(orders.start({ amount: 9 }, { id: "4 2" }));
  assert.equal(again.duplicate, true);
  const status = await world.runUntil(again.status());
  assert.deepEqual([status.state, status.owned, status.outputs.b], ["done", false, 8]);
  const history = await world.runUntil(order.history());
  assert.deepEqual(
    history.map(({ what, step = "" }) => `${what} ${step}`.trim()),
    ["started", "begun a", "done a", "begun b", "begun c", "done b", "done c", "begun d", "done d", "ended"],
  );
  // A finished saga has no keys under `l/`, the prefix for unfinished sagas. Its record remains for `keepMs`.
  const { kvs } = await world.runUntil(
    q.store.range({ ...RANGE, key: "saga/order/eu//l/", rangeEnd: "saga/order/eu//l0" }),
  );
  assert.equal(kvs.length, 0);
  await world.advance(300_000);
  await assert.rejects(world.runUntil(order.status()), { code: "SAGA_UNKNOWN" });
});

const RANGE = {
  key: "",
  rangeEnd: "",
  limit: 0,
  revision: 0,
  sortOrder: 0,
  sortTarget: 0,
  serializable: false,
  keysOnly: true,
  countOnly: false,
  minModRevision: 0,
  maxModRevision: 0,
  minCreateRevision: 0,
  maxCreateRevision: 0,
} as const;

test("steps are compensated in reverse order, including the failed step, whose response may have been lost", async () => {
  const world = new MemoryWorld();
  const { q } = createClient(world);
  const calls: string[] = [];
  const { step } = recordingSteps(calls, (call) => {
    if (call === "c") throw new Error("no response");
    if (call === "unb" && calls.filter((one) => one === call).length < 3) throw new Error("try again");
  });
  const plan = saga<number>().step("a", step("a")).step("b", step("b")).step("c", step("c")).step("d", step("d"));
  const order = await world.runUntil(q.sagas.define("order", plan).start(1));
  await assert.rejects(world.runUntil(order.result()), {
    code: "SAGA_COMPENSATED",
    message: /the step c failed: no response/,
  });
  assert.deepEqual(calls, ["a", "b", "c", "c", "c", "unc", "unb", "unb", "unb", "una"]);
});

test("a refused step is not retried, and is compensated only if an earlier attempt may have taken effect", async () => {
  const world = new MemoryWorld();
  const { q } = createClient(world);
  const calls: string[] = [];
  const { step } = recordingSteps(calls, (call, { attempt, id }) => {
    if (call === "b" && (id === "at once" || attempt === 2)) throw refused("sold out");
    if (call === "b") throw new Error("no response");
  });
  const orders = q.sagas.define("order", saga<number>().step("a", step("a")).step("b", step("b")));
  for (const [id, expected] of [
    ["at once", ["a", "b", "una"]],
    ["later", ["a", "b", "b", "unb", "una"]],
  ] as const) {
    calls.length = 0;
    const order = await world.runUntil(orders.start(1, { id }));
    await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED", message: /sold out/ });
    assert.deepEqual(calls, expected);
  }
});

test("when one of three parallel steps is refused, the step that is still running is aborted, and it and the completed step are compensated", async () => {
  const world = new MemoryWorld();
  const { q, sleep } = createClient(world);
  const calls: string[] = [];
  const plan = saga<number>().parallel({
    slow: {
      run: async (_, { signal }) => {
        calls.push("slow");
        await new Promise((_done, reject) => signal.addEventListener("abort", () => reject(signal.reason)));
      },
      compensate: (_, { output }) => calls.push(`undo slow ${String(output)}`),
    },
    fast: {
      run: async () => {
        await sleep(50);
        throw refused("no");
      },
      compensate: () => calls.push("undo fast"),
    },
    done: {
      run: () => "yes",
      compensate: (_, { output }) => calls.push(`undo ${output}`),
    },
  });
  const order = await world.runUntil(q.sagas.define("order", plan).start(1));
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED" });
  assert.deepEqual(calls, ["slow", "undo slow null", "undo yes"]);
});

test("when a process dies, another resumes its saga with the same idempotency keys and a higher fencing token", async () => {
  const world = new MemoryWorld();
  const [one, two, observer] = [createClient(world), createClient(world), createClient(world)];
  const seen: [string, number, bigint, string][] = [];
  const plan = (client: TestClient, name: string): SagaPlan<number, unknown> =>
    saga<number>()
      .step("a", { run: () => name })
      .step("b", {
        run: async (_, { key, attempt, fence, outputs }) => {
          seen.push([key, attempt, fence, outputs.a]);
          if (name === "one") await client.sleep(1_000_000);
          return name;
        },
      });
  const orders = one.q.sagas.define("order", plan(one, "one"));
  two.q.sagas.define("order", plan(two, "two"));
  const order = await world.runUntil(orders.start(1, { id: "x" }));
  await world.advance(100);
  one.process.kill();
  const result = observer.q.sagas.type<number, { a: string; b: string }>("order").handle("x").result();
  assert.deepEqual(await world.runUntil(result), { a: "one", b: "two" });
  const [first, second] = seen;
  assert.match(first?.[0], /^saga\/order\/x@\d+\/b\/run$/);
  assert.deepEqual([first?.[1], first?.[3]], [1, "one"]);
  assert.deepEqual([second?.[0], second?.[1], second?.[3]], [first?.[0], 2, "one"]);
  assert.ok((second?.[2] ?? 0n) > (first?.[2] ?? 0n));
  assert.equal(order.id, "x");
});

test("a paused process whose saga was taken over gets SESSION_LOST and writes nothing more", async () => {
  const world = new MemoryWorld();
  const [one, two] = [createClient(world), createClient(world)];
  const reasons: unknown[] = [];
  const plan = (client: TestClient, name: string): SagaPlan<number, { a: string; b: string }> =>
    saga<number>()
      .step("a", {
        run: async (_, { signal }) => {
          signal.addEventListener("abort", () => reasons.push((signal.reason as { code: string }).code));
          await client.sleep(name === "one" ? 30_000 : 0);
          return name;
        },
      })
      .step("b", { run: () => name });
  const orders = one.q.sagas.define("order", plan(one, "one"));
  two.q.sagas.define("order", plan(two, "two"));
  const order = await world.runUntil(orders.start(1, { id: "x" }));
  await world.advance(10);
  one.process.pause();
  await world.advance(20_000);
  const { state, outputs } = await world.runUntil(two.q.sagas.type("order").handle("x").status());
  assert.deepEqual([state, outputs], ["done", { a: "two", b: "two" }]);
  one.process.resume();
  assert.deepEqual(await world.runUntil(order.result()), { a: "two", b: "two" });
  await world.advance(5_000);
  assert.deepEqual(reasons, ["SESSION_LOST"]);
  assert.deepEqual((await world.runUntil(order.status())).outputs, { a: "two", b: "two" });
  assert.deepEqual(orders.running, []);
});

test("another process can cancel a saga until it has passed its pivot", async () => {
  const world = new MemoryWorld();
  const [one, two] = [createClient(world), createClient(world)];
  const calls: string[] = [];
  const { step } = recordingSteps(calls, async (call, { id }) => {
    if (call === "b" && id === "early") await one.sleep(1_000);
    if (call === "c") await one.sleep(1_000);
  });
  const { compensate: _, ...forward } = step("c");
  const plan = saga<number>().step("a", step("a")).step("b", step("b")).pivot().step("c", forward);
  const orders = one.q.sagas.define("order", plan);
  const remoteOrders = two.q.sagas.type<number, unknown>("order");
  const early = await world.runUntil(orders.start(1, { id: "early" }));
  await world.advance(100);
  assert.equal(await world.runUntil(remoteOrders.handle("early").cancel({ reason: "changed my mind" })), true);
  assert.equal(await world.runUntil(remoteOrders.handle("early").cancel({ reason: "really" })), true);
  await assert.rejects(world.runUntil(early.result()), { code: "SAGA_COMPENSATED", message: /changed my mind/ });
  assert.deepEqual(calls, ["a", "b", "unb", "una"]);
  assert.equal(await world.runUntil(remoteOrders.handle("early").cancel()), false);
  const late = await world.runUntil(orders.start(1, { id: "late" }));
  await world.advance(100);
  assert.equal(await world.runUntil(remoteOrders.handle("late").cancel()), false);
  assert.equal(Object.keys((await world.runUntil(late.result())) as object).length, 3);
  await assert.rejects(world.runUntil(remoteOrders.handle("none").cancel()), { code: "SAGA_UNKNOWN" });
});

test("a saga whose compensation keeps failing is stuck until an operator skips or retries it, and the skip is audited", async () => {
  const world = new MemoryWorld();
  const { q } = createClient(world);
  const calls: string[] = [];
  let broken = true;
  const { step } = recordingSteps(calls, (call) => {
    if (call === "c") throw refused("no");
    if (broken && call === "unb") throw new Error("the bank is closed");
  });
  const plan = saga<number>().step("a", step("a")).step("b", step("b")).step("c", step("c"));
  const orders = q.sagas.define("order", plan);
  const one = await world.runUntil(orders.start(1, { id: "one" }));
  const two = await world.runUntil(orders.start(1, { id: "two" }));
  for (const order of [one, two]) {
    await assert.rejects(world.runUntil(order.result()), {
      code: "SAGA_STUCK",
      message: /the compensation of b failed/,
    });
  }
  const { operations } = q.sagas.type("order");
  const list = async (...states: Parameters<typeof operations.list>): Promise<string[]> => {
    const ids: string[] = [];
    for await (const { id } of operations.list(...states)) ids.push(id);
    return ids;
  };
  assert.deepEqual(await world.runUntil(list({ states: ["stuck"] })), ["one", "two"]);
  const auditInfo = { by: "ada", reason: "refunded by hand" };
  const undone = { code: "SAGA_COMPENSATED", message: /was undone: the step c failed: .*no$/ };
  await assert.rejects(world.runUntil(operations.skip("one", "a", auditInfo)), {
    code: "INVALID_ARGUMENT",
    message: /specify b/,
  });
  await assert.rejects(world.runUntil(operations.skip("one", "b", { by: "", reason: "" })), {
    code: "INVALID_ARGUMENT",
  });
  await world.runUntil(operations.skip("one", "b", auditInfo));
  await assert.rejects(world.runUntil(one.result()), undone);
  assert.deepEqual(
    (await world.runUntil(one.status())).audit.map(({ did, by, step }) => [did, by, step]),
    [["skip", "ada", "b"]],
  );
  assert.equal((await world.runUntil(one.status())).steps["b"]?.undo, "skipped");
  await world.runUntil(operations.retry("two", auditInfo));
  await assert.rejects(world.runUntil(two.result()), { code: "SAGA_STUCK", message: /the compensation of b failed/ });
  broken = false;
  await world.runUntil(operations.retry("two", auditInfo));
  await assert.rejects(world.runUntil(two.result()), undone);
  assert.equal((await world.runUntil(two.status())).steps["b"]?.undo, "done");
  await assert.rejects(world.runUntil(operations.retry("two", auditInfo)), { code: "NOT_STUCK" });
  assert.deepEqual(await world.runUntil(list()), ["one", "two"]);
});

test("a step that keeps failing after the pivot leaves the saga stuck until an operator supplies its output", async () => {
  const world = new MemoryWorld();
  const { q } = createClient(world);
  const plan = saga<number>()
    .step("a", { run: () => 1, compensate: () => assert.fail("a step was compensated after the pivot") })
    .pivot()
    .step("b", {
      run: (): string => {
        throw new Error("down");
      },
      retry: RETRY,
    })
    .step("c", { run: (_, { outputs }) => `after ${outputs.b}` });
  const order = await world.runUntil(q.sagas.define("order", plan).start(1, { id: "x" }));
  await assert.rejects(world.runUntil(order.result()), { code: "SAGA_STUCK", message: /the step b failed: down/ });
  const auditInfo = { by: "ada", reason: "called them" };
  await world.runUntil(q.sagas.type("order").operations.skip("x", "b", { ...auditInfo, output: "by hand" }));
  assert.deepEqual(await world.runUntil(order.result()), { a: 1, b: "by hand", c: "after by hand" });
});

test("a saga enforces both the timeout of each step attempt and its overall timeout", async () => {
  const world = new MemoryWorld();
  const { q, sleep } = createClient(world);
  const seen: string[] = [];
  const ignoresSignal = saga<number>().step("a", {
    run: async () => {
      seen.push("a");
      await sleep(100_000);
    },
    compensate: () => seen.push("una"),
    timeoutMs: 500,
    retry: { ...RETRY, attempts: 2 },
  });
  const slow = await world.runUntil(q.sagas.define("slow", ignoresSignal).start(1));
  await assert.rejects(world.runUntil(slow.result()), { code: "SAGA_COMPENSATED", message: /timed out after 500 ms/ });
  assert.deepEqual(seen, ["a", "a", "una"]);
  const waiting = saga<number>().step("a", {
    run: (_, { signal }) =>
      new Promise((_done, reject) => signal.addEventListener("abort", () => reject(signal.reason))),
  });
  const late = await world.runUntil(q.sagas.define("late", waiting, { timeoutMs: 2_000 }).start(1));
  await assert.rejects(world.runUntil(late.result()), { message: /the saga timed out after 2000 ms/ });
});

test("sagas beyond the concurrency limit wait, and closing a definition hands its sagas to another process immediately", async () => {
  const world = new MemoryWorld();
  const [one, two] = [createClient(world), createClient(world)];
  const ranBy: string[] = [];
  const plan = (client: TestClient, name: string): SagaPlan<number, unknown> =>
    saga<number>()
      .step("a", { run: () => client.sleep(100) })
      // This step has only one attempt, so it would fail if the closing process counted it as started.
      .step("b", { run: () => ranBy.push(name), retry: { attempts: 1 } });
  const orders = one.q.sagas.define("order", plan(one, "one"), { concurrency: 2 });
  const all = await world.runUntil(Promise.all([1, 2, 3].map((n) => orders.start(n))));
  assert.equal(orders.running.length, 2);
  two.q.sagas.define("order", plan(two, "two"));
  await world.advance(10);
  const before = one.store.clock.now();
  await world.runUntil(orders.close());
  await world.runUntil(Promise.all(all.map((order) => order.result())));
  assert.ok(one.store.clock.now() - before < 1_000, "the takeover should not wait for a lease to expire");
  assert.deepEqual(ranBy, ["two", "two", "two"]);
  await assert.rejects(world.runUntil(orders.start(1)), { code: "CLOSED" });
});

test("a start() that times out reports OUTCOME_UNKNOWN, and the saga still runs", async () => {
  const world = new MemoryWorld();
  const { q, store } = createClient(world);
  const orders = q.sagas.define("order", saga<number>().step("a", { run: (n) => n + 1 }));
  await world.runUntil(orders.start(1));
  store.faults.latencyMs = () => 100;
  await assert.rejects(world.runUntil(orders.start(1, { id: "x", timeoutMs: 150 })), { code: "OUTCOME_UNKNOWN" });
  const again = await world.runUntil(orders.start(1, { id: "x" }));
  assert.equal(again.duplicate, true);
  assert.deepEqual(await world.runUntil(again.result()), { a: 2 });
});

test("a process does not take over a saga whose steps differ from its own definition", async () => {
  const world = new MemoryWorld();
  const [one, two] = [createClient(world), createClient(world)];
  const old = saga<number>().step("a", { run: () => one.sleep(1_000_000) });
  const fresh = saga<number>().step("b", { run: () => "fresh" });
  const order = await world.runUntil(one.q.sagas.define("order", old).start(1, { id: "old" }));
  const { q } = two;
  const newer = await world.runUntil(q.sagas.type<number, unknown>("order").start(1, { id: "any" }));
  q.sagas.define("order", fresh);
  one.process.kill();
  await world.advance(60_000);
  const orders = q.sagas.type("order");
  assert.deepEqual(await world.runUntil(orders.handle("any").result()), { b: "fresh" });
  const status = await world.runUntil(orders.handle("old").status());
  assert.deepEqual([status.state, status.owned], ["stuck", false]);
  assert.deepEqual([order.id, newer.id], ["old", "any"]);
});

test("a step output that does not fit in the saga record is stored whole, and the saga completes without compensation", async () => {
  const world = new MemoryWorld();
  const { q } = createClient(world);
  const undone: string[] = [];
  const step = (name: string) => ({ run: () => name.repeat(240_000), compensate: () => undone.push(name) });
  const plan = saga<number>().step("a", step("a")).step("b", step("b")).step("c", step("c")).step("d", step("d"));
  const order = await world.runUntil(q.sagas.define("order", plan).start(1));
  const { a, b, c, d } = await world.runUntil(order.result());
  assert.deepEqual([a.length, b.length, c.length, d.length, undone], [240_000, 240_000, 240_000, 240_000, []]);
});

test("a saga completes after the lease that retains finished sagas was revoked early", async () => {
  const world = new MemoryWorld();
  const { q } = createClient(world);
  const orders = q.sagas.define("order", saga<number>().step("a", { run: () => "done" }));
  for (const id of ["1", "2"]) {
    const order = await world.runUntil(orders.start(1, { id }));
    assert.deepEqual(await world.runUntil(order.result()), { a: "done" });
    const [record] = world.server.keyspace.range(rangeRequest(`saga/order//r/${id}`)).kvs;
    world.server.execute({ type: "leaseRevoke", id: record?.lease ?? 0n });
  }
});

test("a saga whose record is close to the size limit can be compensated", async () => {
  // The step outputs leave enough free space in the record for only the first few of the updates that follow.
  for (let freeBytes = 600; freeBytes < 2_000; freeBytes += 100) {
    const world = new MemoryWorld();
    const { q } = createClient(world);
    const step = (length: number) => ({ run: () => "x".repeat(length), compensate: () => undefined });
    const [a, b, c, d] = [step(250_000), step(250_000), step(250_000), step(150_000 - freeBytes)];
    const plan = saga<number>().step("a", a).step("b", b).step("c", c).step("d", d);
    const failing = plan.step("e", { run: () => Promise.reject(refused("no")) });
    const order = await world.runUntil(q.sagas.define("order", failing).start(1));
    await assert.rejects(world.runUntil(order.result()), { code: "SAGA_COMPENSATED" }, `${freeBytes}`);
  }
});

test("invalid saga plans, invalid options and oversized input are rejected", async () => {
  const world = new MemoryWorld();
  const { q } = createClient(world);
  const run = (): number => 1;
  const invalid = { code: "INVALID_ARGUMENT" };
  assert.throws(() => saga<number>().step("a/b", { run }), invalid);
  assert.throws(() => saga<number>().step("a", { run }).step("a", { run }), invalid);
  assert.throws(() => saga<number>().step("a", { run, timeoutMs: 0 }), invalid);
  assert.throws(() => saga<number>().pivot().step("a", { run, compensate: run }), invalid);
  assert.throws(() => saga<number>().parallel({}), invalid);
  assert.throws(() => q.sagas.define("order", saga<number>()), invalid);
  assert.throws(() => q.sagas.define("a//b", saga<number>().step("a", { run })), invalid);
  assert.throws(() => q.sagas.define("a", saga<number>().step("a", { run }), { concurrency: 0 }), invalid);
  const texts = q.sagas.define("texts", saga<string>().step("a", { run: () => "x".repeat(300_000) }));
  await assert.rejects(world.runUntil(texts.start("x".repeat(500_000))), invalid);
  const order = await world.runUntil(texts.start("x"));
  assert.equal((await world.runUntil(order.result())).a.length, 300_000);
});
