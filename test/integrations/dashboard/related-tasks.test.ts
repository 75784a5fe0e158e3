/** What a confirmation names, and what the tabs of a filtered list count, on the virtual clock. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { getTask } from "../../../src/dashboard/server/routes/task-details.ts";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { affectedBy, countFiltered } from "../../../src/work/operations.ts";
import { addClient } from "../../jobs/program.ts";
import { startFamily } from "./related-data.ts";

function scenario(title, run) {
  test(title, async (t) => {
    t.mock.method(process, "emitWarning", () => undefined);
    const world = new MemoryWorld();
    const { q, sleep } = addClient(world);
    await world.runUntil(run({ q, sleep, operator: { q, call: {} } }));
  });
}

const JOB = { type: "import", id: "job" };
const GROUPS = [{ name: "rows of import", unfinished: 3 }];
const byJoin = ({ dependants }) => Object.fromEntries(dependants.map(({ id, join }) => [id, join]));

scenario("a cancellation ends exactly the tasks that were named", async ({ q, sleep, operator }) => {
  const { job, rows, mails, reports } = await startFamily(q, false);
  await mails.submit(null, { id: "stranger" });
  await sleep(5_000);
  const [member] = (await rows.page()).tasks;
  await reports.submit(null, { id: "of member", after: [rows.handle(member.id)] });
  const affected = await affectedBy("cancel", [JOB], operator);
  assert.deepEqual([affected.groups, affected.children.length, affected.isPartial], [GROUPS, 2, false]);
  assert.deepEqual(byJoin(affected), { direct: "all", indirect: "all", always: "settled", "of member": "all" });

  await job.cancel();
  for (const type of [rows, reports]) type.work(() => null).on("failed", () => undefined);
  await sleep(30_000);
  const idsOf = async (type, state) => (await type.page({ state })).tasks.map(({ id }) => id).sort();
  assert.deepEqual(await idsOf(mails, "cancelled"), affected.children.map(({ id }) => id).sort());
  assert.equal(await rows.count({ state: "cancelled" }), 3);
  assert.deepEqual(await idsOf(reports, "failed"), ["direct", "indirect", "of member"]);
});

scenario("the dependants of a done task do not end with its members", async ({ q, sleep, operator }) => {
  await startFamily(q, true);
  await sleep(5_000);
  const left = await affectedBy("cancelDescendants", [JOB], operator);
  assert.deepEqual([left.groups, left.children.length, left.dependants], [GROUPS, 2, []]);
  assert.equal(byJoin(await affectedBy("remove", [JOB], operator)).direct, "all");
});

scenario("selected tasks are not named again, and a limit is stated", async ({ q, sleep, operator }) => {
  const { mails, reports } = await startFamily(q, false);
  await sleep(5_000);
  const selected = [JOB, ...(await mails.page()).tasks, { type: "import-report", id: "direct" }];
  const affected = await affectedBy("cancel", selected, operator);
  assert.deepEqual([affected.children, byJoin(affected)], [[], { indirect: "all", always: "settled" }]);
  const many = await reports.submitAll(Array.from({ length: 251 }, () => ({ input: null })));
  const references = many.map(({ id }) => ({ type: "import-report", id }));
  assert.ok((await affectedBy("cancel", references, operator)).isPartial);
});

scenario("the search for dependants takes few round trips beside many blocked tasks", async ({ q, operator }) => {
  const first = await q.tasks.type("first").submit(null, { id: "a" });
  await q.tasks.type("next").submitAll(Array(1_000).fill({ input: null, after: [first] }));
  const range = mock.method(q.store, "range");
  const { dependants } = await affectedBy("cancel", [{ type: "first", id: "a" }], operator);
  assert.equal(dependants.length, 1_000);
  assert.ok(range.mock.callCount() <= 15, `${range.mock.callCount()} reads`);
});

scenario("a role that may not read all types is told that there may be other dependants", async ({ q, operator }) => {
  const type = q.tasks.type("own");
  const after = [await type.submit(null, { id: "a" })];
  await type.submit(null, { id: "visible", after });
  await q.tasks.type("secret").submit(null, { after });
  const range = q.store.range.bind(q.store);
  const denied = new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied");
  q.store.range = (request, options) =>
    request.key.startsWith("task/own/") ? range(request, options) : Promise.reject(denied);
  q.store.grantedRanges = async () => [{ key: "task/own//", rangeEnd: "task/own/0" }];
  const affected = await affectedBy("cancel", [{ type: "own", id: "a" }], operator);
  assert.deepEqual([byJoin(affected), affected.isPartial], [{ visible: "all" }, true]);
});

scenario("a member names its parent and its group", async ({ q, sleep, operator }) => {
  const { job, rows } = await startFamily(q, true);
  await sleep(5_000);
  const { parent, group } = await getTask.run((await rows.page()).tasks[0], operator);
  const [{ name, prefix }] = (await job.status({ details: true })).groups;
  assert.deepEqual([parent, group], [JOB, { name, prefix }]);
});

scenario("a filter's counts are exact for each state with few matches", async ({ q, operator }) => {
  const type = q.tasks.type("mail");
  const submit = (count, id, options = {}) =>
    type.submitAll(Array.from({ length: count }, (_, n) => ({ input: n, id: `${id}${n}`, ...options })));
  for (const handle of await submit(2, "a-cancelled", { labels: { tenant: "acme" } })) await handle.cancel();
  await submit(3, "a-delayed", { delayMs: 3_600_000, labels: { tenant: "acme" }, key: "acme" });
  await submit(4, "b");
  const count = (filter) => countFiltered("mail", filter, operator);
  for (const filter of [{ prefix: "a-" }, { labels: { tenant: "acme" } }]) {
    const expected = { states: { waiting: 3, cancelled: 2 }, stages: { delayed: 3, ready: 0 } };
    assert.partialDeepStrictEqual(await count(filter), expected);
  }
  const { states, lowerBounds } = await count({ key: "acme" });
  assert.deepEqual([Object.values(states).reduce((sum, each) => sum + each), lowerBounds], [3, []]);

  await submit(300, "a-ready");
  const large = await count({ prefix: "a-" });
  assert.deepEqual([large.states.waiting, large.states.cancelled, large.lowerBounds], [250, 2, ["waiting"]]);
});
