/** A retry takes its task's unique key again, unless that has been replaced or is held. */
import assert from "node:assert/strict";
import { snooze } from "../../src/client/context/snooze.ts";
import { addClient, type TestClient } from "./program.ts";
import { FINISHED, hang, markers, STARTED, scenario, work } from "./unique-cases.ts";

const REPLACING = { unique: { ...FINISHED.unique, onConflict: "replace" } } as const;
const LATER = { ...REPLACING, delayMs: 60_000 };
const REPLACED = { code: "FAILED_PRECONDITION", message: /a later submission of its unique key has replaced it/ };

/** Returns a failed task of the key, and no worker. */
async function failed({ q }: TestClient, options: object, hasSteps = true) {
  const type = q.tasks.type("t", { attempts: 1 });
  const fail = () => Promise.reject(new Error("down"));
  await using _worker = work(type, (_, task) => (hasSteps ? task.step("send", fail) : fail()));
  const first = await type.submit("first", options);
  await assert.rejects(first.result(), { code: "TASK_FAILED" });
  return { type, first };
}

const REWIND = { from: "send", messages: "keep", includeFailed: true };
const RETRIES = {
  "retry()": (first) => first.retry(),
  "retryFailed()": (_, type) => type.retryFailed(),
  "rewind()": (first) => first.rewind(REWIND),
};

const SUCCESSORS = {
  waits: (type) => type.submit("next", LATER),
  "was cancelled": async (type) => (await type.submit("next", LATER)).cancel(),
  "is done": async (type) => {
    await using _worker = work(type, () => 1);
    await (await type.submit("next", REPLACING)).result();
  },
};

for (const [name, retry] of Object.entries(RETRIES)) {
  scenario(`${name} takes the key again, and the task can then be replaced`, async (client) => {
    const { type, first } = await failed(client, REPLACING);
    await retry(first, type);
    assert.equal((await type.submit("dropped", FINISHED)).id, first.id);
    const next = await type.submit("next", LATER);
    const { state, replacedBy } = await first.status({ details: true });
    assert.deepEqual([state, replacedBy.id, await markers(client.q)], ["cancelled", next.id, 1]);
  });
}

for (const [name, succeed] of Object.entries(SUCCESSORS)) {
  for (const options of [REPLACING, FINISHED]) {
    const title = `no retry passes a replacement that ${name}, after onConflict ${options.unique.onConflict ?? "keep"}`;
    scenario(title, async (client) => {
      const { type, first } = await failed(client, options);
      await succeed(type);
      await assert.rejects(first.retry(), REPLACED);
      for (const dryRun of [true, false]) await assert.rejects(first.rewind({ ...REWIND, dryRun }), REPLACED);
      assert.deepEqual([await type.retryFailed(), (await first.status()).state], [0, "failed"]);
      assert.equal(await first.cancel(), true);
    });
  }
}

scenario("a retry is refused while another task holds the key, and accepted afterwards", async (client) => {
  const { type, first } = await failed(client, FINISHED, false);
  const holder = await type.submit("next", { id: "next", ...FINISHED });
  await assert.rejects(first.retry(), { code: "FAILED_PRECONDITION", message: /the task next holds its unique key/ });
  work(type, (input) => input);
  await holder.result();
  assert.deepEqual([await first.retry(), await first.result(), await markers(client.q)], [true, "first", 0]);
});

for (const [onConflict, options] of Object.entries({ keep: FINISHED, replace: REPLACING })) {
  scenario(
    `only a replacement bars the retry of a task whose queueMs has freed its key: ${onConflict}`,
    async (client) => {
      const type = client.q.tasks.type("t");
      const first = await type.submit("first", { ...options, queueMs: 1_000 });
      await client.sleep(120_000);
      const next = await type.submit("next", options);
      work(type, (input) => input);
      await assert.rejects(first.result());
      assert.equal(await next.result(), "next");
      if (onConflict === "replace") await assert.rejects(first.retry(), REPLACED);
      else assert.deepEqual([await first.retry(), await first.result()], [true, "first"]);
    },
  );
}

scenario("a task that has held its key until its start is retried without it", async (client) => {
  const { type, first } = await failed(client, STARTED);
  await first.retry();
  assert.equal((await type.submit("next", STARTED)).duplicate, false);
});

scenario("a retried workflow waits for the former holders since its failure", async (client, world) => {
  const { type, first } = await failed(client, FINISHED);
  const crashing = addClient(world);
  work(crashing.q.tasks.type("t"), hang);
  const second = await type.submit("second", FINISHED);
  await client.sleep(500);
  crashing.process.kill();
  await second.cancel();
  await first.retry();
  work(type, (_, task) => task.step("send", async () => (await second.status()).state));
  assert.equal(await first.result(), "cancelled");
});

for (const hasSteps of [false, true]) {
  scenario(
    `a replacement wins at every moment of a retry ${hasSteps ? "with" : "without"} steps`,
    async (client, world) => {
      const [other, outcomes] = [addClient(world), new Set()];
      for (let delayMs = 0; outcomes.size < 2; delayMs += 0.5) {
        const { type, first } = await failed(client, REPLACING, hasSteps);
        const retrying = first.retry().catch((error) => assert.match(error.message, REPLACED.message));
        await other.sleep(delayMs);
        await other.q.tasks.type("t").submit("next", LATER);
        const [isRetried, { state }] = [await retrying, await first.status()];
        assert.deepEqual([isRetried, state], isRetried ? [true, "cancelled"] : [undefined, "failed"]);
        outcomes.add(state);
        await type.cancelAll();
        assert.ok(delayMs < 100, "the retry was never first");
      }
    },
  );
}

for (const fault of ["applied", "lost"]) {
  scenario(`a retry whose write is ${fault} without a response takes the key once`, async (client) => {
    const { type, first } = await failed(client, REPLACING, false);
    client.store.faults.nextWrites(fault);
    assert.deepEqual([await first.retry(), (await type.submit("dropped", FINISHED)).id], [true, first.id]);
  });
}

scenario("of concurrent retries one succeeds, and none is refused", async (client, world) => {
  const { first } = await failed(client, REPLACING, false);
  const handles = [first, first, addClient(world).q.tasks.type("t").handle(first.id)];
  assert.deepEqual((await Promise.all(handles.map((each) => each.retry()))).filter(Boolean), [true]);
});

scenario("a later task waits for the cleanup of a failed task that is cancelled", async ({ q }) => {
  const [type, events] = [q.tasks.type("t", { attempts: 1 }), []];
  const readyAt = q.store.clock.now() + 20_000;
  work(type, async (input, task) => {
    if (input === "last") return void events.push(input);
    task.onCancel("undo", () => (q.store.clock.now() < readyAt ? snooze(2_000) : void events.push("undone")));
    await task.step("fail", () => Promise.reject(new Error("down")));
  });
  const first = await type.submit("first", FINISHED);
  await assert.rejects(first.result());
  await first.cancel();
  await (await type.submit("last", FINISHED)).result();
  assert.deepEqual([events, await markers(q)], [["undone", "last"], 0]);
});

scenario("the failed cleanup of a replaced task can be retried, and the link remains", async ({ q, sleep }) => {
  const type = q.tasks.type("t", { attempts: 1 });
  let isDown = true;
  work(type, async (_, task) => {
    task.onCancel("refund", () => assert.ok(!isDown));
    await task.receive("never");
  });
  const first = await type.submit("first", REPLACING);
  await sleep(1_000);
  const next = await type.submit("next", LATER);
  await assert.rejects(first.result(), { code: "TASK_FAILED" });
  isDown = false;
  await first.retry();
  await assert.rejects(first.result(), { code: "TASK_CANCELLED" });
  assert.equal((await first.status({ details: true })).replacedBy.id, next.id);
  assert.equal((await type.submit("dropped", FINISHED)).id, next.id);
});
