/** A lost session or a crash leaves a trace, and fails only the work that has caused it. */
import assert from "node:assert/strict";
import { mock, test } from "node:test";
import { MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { logOf } from "../../../src/shared/arguments/warning.ts";
import { addClient } from "../program.ts";
import { KINDS, untilAborted } from "../work-kinds.ts";

const emitted = mock.method(process, "emitWarning", () => undefined).mock;
const CODE = "QUORATE_SESSION_LOST";

function observed(world) {
  const client = addClient(world);
  const { clock } = client.store;
  const losses = [];
  const warn = (fields, message) => fields.code === CODE && losses.push({ ...fields, message });
  logOf(clock).attach({ warn, error: warn, info: warn, debug: warn });
  const now = clock.now.bind(clock);
  let blockedMs = 0;
  clock.now = () => now() + blockedMs;
  emitted.resetCalls();
  return { ...client, losses, block: (ms) => void (blockedMs += ms) };
}

for (const [name, kind] of Object.entries(KINDS)) {
  for (const method of ["work", "workBatch"]) {
    test(`${name}, ${method}: each session that a blocking handler loses is reported before the next run`, async () => {
      const world = new MemoryWorld();
      const { q, losses, block } = observed(world);
      const subject = kind(q, { attempts: 5 });
      const reported = [];
      await world.runUntil(subject.send(["a"]));
      subject[method](() => {
        if (reported.push(losses.length) < 3) block(7_000);
      });
      await world.advance(20_000);
      assert.deepEqual(reported, [0, 1, 2]);
      assert.equal(emitted.calls.filter((call) => call.arguments[1].code === CODE).length, 2);
      for (const loss of losses) {
        const [, min, max] = /blocked.* (\d+) to (\d+) ms.*"(job|mail|news)".*attempt \d/
          .exec(loss.message)
          .map(Number);
        assert.ok(min === loss.blockedMs && min > 5_600 && min <= 7_000 && max >= 7_000, loss.message);
        assert.deepEqual([loss.tasks.length, loss.messages.length], name === "tasks" ? [1, 0] : [0, 1]);
      }
    });

    test(`${name}, ${method}: a poison item does not fail other kinds of work that have fewer attempts`, async () => {
      const world = new MemoryWorld();
      const open = (q) => ({
        bad: kind(q, { attempts: 4 }),
        type: q.tasks.type("good", { attempts: 9 }),
        queue: q.queue("good", { attempts: 2 }),
        topic: q.topic("good", { partitions: 1 }),
      });
      const sender = open(addClient(world).q);
      await world.runUntil(sender.bad.send(["a", "b", "poison"]));
      await world.runUntil(sender.type.submit("task", { attempts: 2 }));
      await world.runUntil(sender.queue.send("message"));
      await world.runUntil(sender.topic.publish("event"));
      const done = new Set();
      for (let round = 0; round < 7; round++) {
        const { q, process, sleep } = addClient(world);
        const { bad, type, queue, topic } = open(q);
        const finish = (value) => sleep(4_500).then(() => void done.add(value));
        bad[method]((values) =>
          sleep(1_200).then(() => {
            if (values.includes("poison")) process.kill();
          }),
        );
        type.work(finish);
        queue.process(({ value }) => finish(value));
        topic.group("g", { attempts: 2 }).process(({ value }) => finish(value));
        await world.advance(25_000);
        process.kill();
      }
      assert.deepEqual(done, new Set(["task", "message", "event"]));
      assert.equal((await world.runUntil(sender.bad.failures())).length, 1);
    });
  }
}

test("a lock is reported even if its blocked holder releases it first, and the list is bounded", async () => {
  const world = new MemoryWorld();
  const { q, losses, block } = observed(world);
  const holds = await world.runUntil(Promise.all(Array.from({ length: 23 }, (_, n) => q.lock(`l${n}`).acquire())));
  block(7_000);
  await world.runUntil(holds[22].release());
  const [{ locks, omitted }] = losses;
  assert.deepEqual([locks[0], locks.length, omitted], ['lock "l22"', 20, 3]);
});

test("a revoked session does not blame the event loop, and a closed one is not reported", async () => {
  const world = new MemoryWorld();
  const { q, losses, store } = observed(world);
  const session = await world.runUntil(q.session());
  await world.runUntil(store.revokeLease(session.id));
  await world.advance(10_000);
  await world.runUntil(q.lock("a").acquire());
  await world.runUntil(q.close());
  assert.deepEqual([losses.length, losses[0].blockedMs], [1, 0]);
  assert.match(losses[0].message, /expired or was revoked/);
});

for (const hasSteps of [false, true]) {
  test(`crashed attempts are among the errors of a running and a failed task (steps: ${hasSteps})`, async () => {
    const world = new MemoryWorld();
    const open = (q) => q.tasks.type("job", { attempts: 3, retry: { baseMs: 10 } });
    const handle = await world.runUntil(open(addClient(world).q).submit(null));
    const seen = [];
    for (let round = 0; round < 3; round++) {
      const { q, process, sleep } = addClient(world);
      open(q).work(async (_, task) => {
        if (hasSteps) await task.step("first", () => 1);
        if (task.attempt !== 2) await untilAborted(task.signal);
        await sleep(10_000);
        throw Object.assign(new Error("no"), { code: "OWN" });
      });
      await world.advance(8_000);
      const { state, errors } = await world.runUntil(handle.status({ details: true }));
      seen.push([state, ...errors.map(({ attempt, error }) => `${attempt} ${error.code}`)]);
      await world.advance(12_000);
      process.kill();
    }
    assert.deepEqual(seen, [
      ["running"],
      ["running", "1 ATTEMPT_LOST"],
      ["failed", "1 ATTEMPT_LOST", "2 OWN", "3 ATTEMPT_LOST"],
    ]);
  });
}

test("task.log() keeps the causes of an error, within one line", async () => {
  const cyclic = new Error("cyclic");
  cyclic.cause = cyclic;
  let deep = new Error("deep");
  for (let n = 0; n < 100; n++) deep = new Error("wrapper", { cause: deep });
  const nested = new Error("outer", { cause: new TypeError("inner", { cause: { status: 503 } }) });
  const cases = [
    [nested, /^Error: outer\n +at .*\nCaused by: TypeError: inner\n +at .*\nCaused by: {"status":503}$/s],
    [{ nested }, /^{"nested":"Error: outer; Caused by: TypeError: inner; /],
    [cyclic, /Caused by: \[repeated\] Error: cyclic$/],
    [new AggregateError([nested, "text"]), /1 of 2: Error: outer.*inner.*2 of 2: text$/s],
    [deep, /\[further errors dropped\]$/],
    [new Error("x".repeat(10_000), { cause: "root" }), /characters dropped\]\nCaused by: root$/],
    [Object.defineProperty(new Error("kept"), "cause", { get: () => assert.fail("no") }), /kept.*unreadable/s],
  ];
  const world = new MemoryWorld();
  const type = addClient(world).q.tasks.type("job");
  type.work((_, task) => {
    for (const [value] of cases) task.log(value);
  });
  const handle = await world.runUntil(type.submit(null));
  await world.runUntil(handle.result());
  const { lines } = await world.runUntil(handle.logs());
  for (const [at, [, pattern]] of cases.entries()) assert.match(lines[at].message, pattern);
});
