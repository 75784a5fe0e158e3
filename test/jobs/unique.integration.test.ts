/** Tests unique keys with every ending, every way to start, races and encryption. */
import assert from "node:assert/strict";
import { snooze } from "../../src/client/context/snooze.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { addClient } from "./program.ts";
import { checkEnding, ENDINGS, FINISHED, hang, markers, STARTED, scenario, work } from "./unique-cases.ts";

const codec = encrypted({ keys: [{ id: "a", secret: Buffer.alloc(32, "a") }] });

for (const [name, ending] of Object.entries(ENDINGS)) {
  for (const [label, options, define] of [
    ["started", STARTED, {}],
    ["finished", FINISHED, {}],
    ["finished, encrypted", FINISHED, { codec }],
  ] as const) {
    scenario(`${label}: ${name} frees the key`, async (client, world) => {
      const whole = { ...ending, define: { ...ending.define, ...define } };
      // A failed task keeps only the permit for its retry.
      const left = options === FINISHED && ending.state === "failed" ? [{ kind: "retry", expires: true }] : [];
      assert.deepEqual(await checkEnding(client, addClient(world).q, options, whole), left);
    });
  }
}

for (const [name, options, backlog] of [
  ["a wake-up", {}, 0],
  ["an eager start", { eagerStart: true }, 0],
  ["a prefetch", { concurrency: 2 }, 10],
] as const) {
  scenario(`a submission in the handler's first statement is kept after ${name}`, async ({ q, sleep }, world) => {
    const [type, other] = [q.tasks.type("t"), addClient(world).q.tasks.type("t")];
    const withKey = (key) => ({ unique: { key, until: "started" } });
    const successors = [];
    work(
      type,
      (key) => key && other.submit(null, withKey(key)).then((task) => successors.push(task.duplicate)),
      options,
    );
    for (let n = 0; n < 20; n++) {
      await type.submitAll(Array(backlog).fill({ input: null }));
      await (await type.submit(`k${n}`, withKey(`k${n}`))).result();
      await sleep(20);
    }
    assert.deepEqual(successors, Array(20).fill(false));
  });
}

for (const [name, handler, stop] of [
  ["a snooze", () => snooze(60_000), (worker) => worker.drain()],
  ["a shutdown", (_, task) => task.signal && hang(), (worker) => worker.drain({ timeoutMs: 1 }).catch(() => undefined)],
  ["a crash", hang, (_, client) => client.process.kill()],
] as const) {
  for (const options of [STARTED, FINISHED]) {
    scenario(`${options.unique.until}: the key after ${name}`, async ({ q, sleep }, world) => {
      const [type, client] = [q.tasks.type("t"), addClient(world)];
      const first = await type.submit(1, options);
      const worker = work(client.q.tasks.type("t"), handler);
      await sleep(50);
      await stop(worker, client);
      await sleep(10_000);
      assert.equal((await first.status()).state, "waiting");
      assert.equal((await type.submit(2, options)).duplicate, options === FINISHED);
    });
  }
}

for (const fault of ["applied", "lost"] as const) {
  scenario(`racing clients create one task if a write without a response is ${fault}`, async (client, world) => {
    const clients = [client, addClient(world), addClient(world)];
    for (const { q } of clients) await q.tasks.type("t").submit("opens the session");
    for (const { store } of clients) store.faults.nextWrites(fault);
    const submitting = clients.map(({ q }) => q.tasks.type("t").submitAll(Array(60).fill({ input: 1, ...STARTED })));
    const handles = (await Promise.all(submitting)).flat();
    assert.equal(new Set(handles.map(({ id }) => id)).size, 1);
    assert.equal(handles.filter(({ duplicate }) => !duplicate).length, 1);
    assert.equal((await client.q.tasks.type("t").counts()).waiting, 4);
  });
}

scenario("submitAll keeps the first task of each key, in order, with few requests", async ({ q, store }) => {
  const type = q.tasks.type("t", { perKey: { concurrency: 1 } });
  const txn = store.txn.bind(store);
  let requests = 0;
  store.txn = (request, call) => (requests++, txn(request, call));
  const taskOf = (_, input) => ({ input, key: "k", unique: { key: `u${input % 100}`, until: "finished" } });
  const handles = await type.submitAll(Array.from({ length: 300 }, taskOf));
  assert.ok(requests < 75, `${requests} requests`);
  const runs = [];
  work(type, (input) => runs.push(input) && input);
  for (const [at, handle] of handles.entries()) assert.equal(await handle.result(), at % 100);
  assert.deepEqual(runs, [...Array(100).keys()]);
});

scenario("a caller that gives up does not fail those that share its lookup", async ({ q, store }) => {
  const type = q.tasks.type("t");
  await type.submit(0, STARTED);
  const [stop, txn] = [new AbortController(), store.txn.bind(store)];
  store.txn = (request, call) => (stop.abort(), txn(request, call));
  // The shared request has the signal of the first caller.
  const calls = [{ signal: stop.signal }, {}, { signal: stop.signal }, {}].map((call) =>
    type.submit(1, { ...STARTED, ...call }),
  );
  const outcomes = calls.map((call) =>
    call.then(
      ({ duplicate }) => duplicate,
      ({ code }) => code,
    ),
  );
  assert.deepEqual(await Promise.all(outcomes), ["ABORTED", true, "ABORTED", true]);
});

for (const options of [STARTED, FINISHED]) {
  scenario(`${options.unique.until}: a rewind leaves the key as it is`, async ({ q, sleep }) => {
    const type = q.tasks.type("t");
    const worker = work(type, (_, task) => task.step("quote", () => 1).then(() => task.receive("go")));
    const first = await type.submit(1, options);
    await sleep(5_000).then(() => worker.drain());
    assert.equal((await first.rewind({ from: "quote", messages: "keep" })).outcome, "rewound");
    assert.equal((await type.submit(2, options)).duplicate, options === FINISHED);
    await type.cancelAll();
    assert.equal(await markers(q), 0);
  });
}

scenario('"started" holds while a task waits for its type\'s limit', async ({ q, sleep }) => {
  const type = q.tasks.type("t", { perType: { concurrency: 1 } });
  work(type, hang, { concurrency: 4 });
  const ids = new Set();
  for (let n = 0; n < 6; n++) ids.add((await sleep(700).then(() => type.submit(n, STARTED))).id);
  assert.equal(ids.size, 2);
});
