import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { getOverview } from "../../../src/dashboard/server/routes/overview.ts";
import { getTask } from "../../../src/dashboard/server/routes/task-details.ts";
import { listTasks } from "../../../src/dashboard/server/routes/tasks.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { withSightings } from "../../../src/incidents/sightings.ts";
import { addClient, countKeysRead } from "../../jobs/program.ts";
import * as incidents from "./incident-data.ts";

/** `q` is the application's client, and `store` the dashboard's. */
function scenario(title, run) {
  test(title, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const world = new MemoryWorld();
    const [{ q, sleep }, viewer] = [addClient(world), addClient(world)];
    const { store } = viewer.q;
    const members = ["a", "b", "c"].map((id) => ({ id, name: id, error: null, status: { errors: [] } }));
    store.clusterStatus = async () => ({ leader: "a", members });
    const context = { q: viewer.q, call: { signal: new AbortController().signal, timeoutMs: 10_000 } };
    const report = async () =>
      (await getOverview.run({ attention: true }, context))
        .flatMap(({ name, findings, unknown, isDenied }) => [
          ...findings.map(({ subject, problem, graceMs }) => `${subject} ${problem}${graceMs ? ", if it lasts" : ""}`),
          ...(unknown === null ? [] : [`${name} unknown: ${unknown}`]),
          ...(isDenied ? [`${name} denied`] : []),
        ])
        .join("\n");
    await world.runUntil(run({ t, q, sleep, store, members, context, report }));
  });
}

for (const [kind, expected] of Object.entries({
  transactionInDoubt: /^Transaction \S+ is in doubt \(committing\), and waits for .*ledger(, kv)?$/,
  stuckSaga: /^Saga order 7 is stuck$/,
  unhealthyService: /^Service shop has no healthy instance \(1 down\), if it lasts$/,
  unownedPartitions: /^Partition set accounts has no owner for 2 of 2 partitions, if it lasts$/,
  failingStep: /^Step charge of pay has failed 4 times in the last hour$/,
})) {
  scenario(`the overview reports ${kind} until it is repaired`, async ({ q, sleep, context, report }) => {
    const repair = await Reflect.get(incidents, kind)(q);
    await sleep(70_000);
    assert.match(await report(), expected);
    const [{ cause, remedy }] = (await getOverview.run({ attention: true }, context)).flatMap((it) => it.findings);
    assert.ok(cause && remedy, "it has a cause and a next step");
    await repair();
    await sleep(40_000);
    assert.equal(await report(), "");
  });
}

scenario("a slow commit is no incident", async ({ q, sleep, report }) => {
  const repair = incidents.transactionInDoubt(q);
  await sleep(20_000);
  assert.equal((await q.transactions.list()).length, 1);
  assert.equal(await report(), "");
  await repair();
});

scenario("a step that has failed its task is reported for five minutes", async ({ q, sleep, report }) => {
  const fail = () => Promise.reject(new Error("HTTP 503"));
  const type = q.tasks.define("pay", (_, task) => task.step("charge", fail, { attempts: 3 }), { attempts: 1 });
  const worker = type.start().on("failed", () => undefined);
  await assert.rejects((await type.submit(null)).result());
  await worker[Symbol.asyncDispose]();
  // A stopped worker writes its activity in the background.
  await sleep(10);
  assert.match(await report(), /^Step charge of pay has failed 3 times/);
  await sleep(301_000);
  assert.equal(await report(), "");
});

scenario("a task shows the attempts of its failing step", async ({ q, sleep, context }) => {
  await incidents.failingStep(q);
  await sleep(10_000);
  const { tasks } = await listTasks.run({ type: "pay" }, context);
  for (const task of [tasks[0], await getTask.run({ type: "pay", id: "1" }, context)])
    assert.deepEqual(task.failingStep, { name: "charge", failures: 4 });
});

scenario("a cut-off member is reported, and what cannot be read is unknown", async ({ t, store, members, report }) => {
  members[2].status.errors.push("etcdserver: no leader");
  const denied = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "not this key");
  let respond = () => Promise.reject(denied);
  for (const method of ["range", "txn"]) t.mock.method(store, method, () => respond());
  assert.match(await report(), /^Member c reports no leader.*if it lasts(\n\S+ denied){10}$/);
  respond = () => new Promise(() => undefined);
  assert.equal((await report()).match(/ unknown: the store did not respond in 5 s/g).length, 11);
});

scenario("a large store is read in part, and the rest is unknown", async ({ q, store, report }) => {
  await incidents.unhealthyService(q);
  const [{ key, value }] = await Array.fromAsync(q.kv.range({ prefix: "service/" }));
  for (let n = 0; n < 2_200; n++) await Promise.all([q.kv.put(key + n, value), q.kv.put(`txn/owner/${n}`, "")]);
  const cost = countKeysRead(store);
  assert.match(await report(), /^Transactions unknown: .*2000 records\nServices unknown: .*2000 keys were read$/);
  assert.equal(cost.keys, 2_000);
});

test("another problem of a subject continues its incident, and has its own first sighting", () => {
  let now = 0;
  const q = { store: { clock: { wallClock: () => (now += 5_000) } } };
  const sight = (variant) => withSightings(q, "Partitions", [{ subject: "set", variant, graceMs: 10_000 }], true)[0];
  const seen = ["unowned", "unowned", "unowned", "failing", "failing"].map(sight);
  assert.partialDeepStrictEqual(seen[2], { firstSeenAt: 5_000, isIncident: true });
  assert.partialDeepStrictEqual(seen[4], { firstSeenAt: 20_000, isIncident: true });
});

test("an election or a handover becomes an incident only if it lasts", () => {
  const after = (subjects, { everyMs = 5_000, ...fields } = { graceMs: 10_000 }) => {
    let now = 0;
    const q = { store: { clock: { wallClock: () => (now += everyMs) } } };
    return Array.from(subjects, (subject) => withSightings(q, "Members", [{ subject, ...fields }], true)).at(-1)[0]
      .isIncident;
  };
  const every = (everyMs) => ({ everyMs, graceMs: 10_000 });
  assert.deepEqual([after("xxx"), after("yxxx"), after("x", {})], [true, true, true]);
  assert.deepEqual(
    [after("x"), after("xxyxx"), after("xxx", every(100)), after("xxx", every(60_000))],
    [false, false, false, false],
  );
});
