/** A task with a unique key also waits for the cancelled descendants of the key's former holders. */
import assert from "node:assert/strict";
import { mock } from "node:test";
import { snooze } from "../../src/client/context/snooze.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { addClient, type TestClient } from "./program.ts";
import { FINISHED, hang, markers, scenario, work } from "./unique-cases.ts";

const REPLACING = { unique: { ...FINISHED.unique, onConflict: "replace" } } as const;
const CLEANUP_MS = 20_000;

const rest = (task) => task.receive("never");

/** How the first task of the key comes to have a descendant of the type `seat`. */
const ANCESTRIES = {
  child: (task, { seat }) => task.call("seat", seat, null),
  "child of a holder with a cleanup": (task, { seat }) => {
    task.onCancel("nothing", () => undefined);
    return task.call("seat", seat, null);
  },
  grandchild: (task, { between }) => task.call("between", between, "call"),
  "child of a finished child": (task, { between }) => task.call("between", between, "spawn").then(() => rest(task)),
  "child of an earlier run": (task, { seat }) => task.spawn("seat", seat, null).then(() => task.continueWith("rest")),
  member: async (task, { seat }) => {
    await task.group("seats", seat).add("one", () => [{ input: null }]);
    await rest(task);
  },
  "child of a member": async (task, { between }) => {
    await task.group("betweens", between).add("one", () => [{ input: "call" }]);
    await rest(task);
  },
};

const SUCCESSIONS = {
  "a replacement": (type) => type.submit("last", REPLACING),
  "a cancellation": async (type, first, sleep) => {
    await first.cancel();
    await sleep(1_000);
    return await type.submit("last", FINISHED);
  },
  "a cancelled successor": async (type, _, sleep) => {
    const second = await type.submit("second", REPLACING);
    await sleep(1_000);
    await second.cancel();
    return await type.submit("last", REPLACING);
  },
};

/** Returns the first task of the key once its descendant has reserved the seat. */
async function reserve({ q, sleep }: TestClient, ancestry, events: string[]) {
  const [type, seat, between] = ["t", "seat", "between"].map((name) => q.tasks.type(name));
  let releasedAt: number | undefined;
  work(seat, async (_, task) => {
    task.onCancel("release", () => {
      releasedAt ??= q.store.clock.now() + CLEANUP_MS;
      return q.store.clock.now() < releasedAt ? snooze(2_000) : void events.push("released");
    });
    await rest(task);
  });
  work(between, (method, task) => task[method]("seat", seat, null).then(() => null));
  work(type, (input, task) => {
    if (input === "first") return ancestry(task, { seat, between });
    return input === "rest" ? rest(task) : void events.push(input);
  });
  const first = await type.submit("first", FINISHED);
  await sleep(3_000);
  return { type, seat, first };
}

for (const [relation, ancestry] of Object.entries(ANCESTRIES)) {
  for (const [name, succeed] of Object.entries(SUCCESSIONS)) {
    scenario(`after ${name}, the next task waits for the cleanup of a ${relation}, and says so`, async (client) => {
      const events = [];
      const { type, seat, first } = await reserve(client, ancestry, events);
      const last = await succeed(type, first, client.sleep);
      await client.sleep(5_000);
      const [{ id }] = await Array.fromAsync(seat.list());
      let status;
      do status = await last.status({ details: true });
      while (status.state === "running");
      assert.deepEqual(status.heldBy, { cause: "formerHolder", tasks: [{ type: "seat", id }], ahead: 1 });
      await last.result();
      assert.deepEqual([events, await markers(client.q)], [["released", "last"], 0]);
    });
  }
}

scenario("the next task waits for a running child without cleanups", async ({ q, sleep }, world) => {
  const [type, child, crashing] = [q.tasks.type("t"), q.tasks.type("child"), addClient(world)];
  work(crashing.q.tasks.type("child"), hang);
  work(type, (input, task) =>
    input === "first" ? task.call("child", child, null) : child.count({ state: "running" }),
  );
  await type.submit("first", REPLACING);
  await sleep(1_000);
  crashing.process.kill();
  work(child, hang);
  assert.equal(await (await type.submit("last", REPLACING)).result(), 0);
});

scenario("the next task's worker cancels what a replacer that has stopped has left", async (client, world) => {
  const [events, replacer] = [[], addClient(world)];
  const { type } = await reserve(client, ANCESTRIES["child of an earlier run"], events);
  void replacer.q.tasks.type("t").submit("last", { id: "last", ...REPLACING });
  while ((await type.count()) < 2) await client.sleep(0.05);
  replacer.process.kill();
  await type.handle("last").result();
  assert.deepEqual(events, ["released", "last"]);
});

scenario("a descendant that the cancellation has spared continues beside the next task", async (client) => {
  const { type, seat, first } = await reserve(client, ANCESTRIES["child of an earlier run"], []);
  await first.cancel({ allDescendants: false });
  await (await type.submit("last", REPLACING)).result({ timeoutMs: 1_000 });
  assert.equal(await seat.count({ state: "waiting" }), 1);
});

scenario("the next task leaves the only slot of its limit key to the cleanup of a child", async ({ q, sleep }) => {
  const [type, events] = [q.tasks.type("t", { perKey: { concurrency: 1 } }), []];
  const readyAt = q.store.clock.now() + CLEANUP_MS;
  work(type, async (input, task) => {
    if (input === "last") return void events.push(input);
    if (input === "first") return await task.call("child", type, "child", { key: "k" });
    task.onCancel("undo", () => (q.store.clock.now() < readyAt ? snooze(2_000) : void events.push("undone")));
    await rest(task);
  });
  await type.submit("first", { key: "k", ...REPLACING });
  await sleep(2_000);
  await (await type.submit("last", { key: "k", ...REPLACING })).result({ timeoutMs: 60_000 });
  assert.deepEqual(events, ["undone", "last"]);
});

scenario("a worker that may not read a descendant's type warns, and starts the next task", async (client, world) => {
  const { q, store } = addClient(world);
  const warnings = [];
  const { type, first } = await reserve(client, ANCESTRIES.grandchild, []);
  await first.cancel();
  await client.sleep(1_000);
  await client.q.close();
  const range = store.range.bind(store);
  store.range = (request, options) =>
    request.key.startsWith("task/seat/")
      ? Promise.reject(new QuorateError("PERMISSION_DENIED", GrpcStatus.permissionDenied, "permission denied"))
      : range(request, options);
  const emit = mock.method(process, "emitWarning", (message, { code }) => warnings.push(`${code} ${message}`));
  work(q.tasks.type(type.name), () => null);
  await (await q.tasks.type(type.name).submit("last", FINISHED)).result({ timeoutMs: 1_000 });
  emit.mock.restore();
  assert.match(warnings.join(), /QUORATE_CLEANUP_NOT_AWAITED .* may not read descendants of type "seat"/);
});

scenario("a removed former holder leaves no entry", async (client) => {
  const { first } = await reserve(client, ANCESTRIES.child, []);
  await first.cancel();
  assert.equal(await markers(client.q), 1);
  await first.remove();
  assert.equal(await markers(client.q), 0);
});
