/** Task state that only 0.3 and later releases write: streams, continuations, step attempts, markers and chunks. */
import assert from "node:assert/strict";
import { collect, DECADES_MS, HOUR_MS, notAgain, type Scenario, suspend, untilSuspended, WAIT } from "./scenario.ts";

/** Too large for one write. */
const LARGE = "0123456789".repeat(140_000);

class Declined extends Error {}

const entriesOf = async (stream) => (await collect(stream)).map(({ offset, value }) => `${offset} ${value}`);

function streaming(q, name, version) {
  return q.tasks.define(name, async (input, task) => {
    await task.append("out", `${version} outside`);
    await task.step("first", (step) => step.append("out", `${version} inside`));
    await task.publish("stage", version);
    await task.step("log", () => task.log(version));
    if (input === "open") await task.append("out", await task.receive("go"));
  });
}

function continuing(q, name, version) {
  return q.tasks.define(name, async (earlier, task) => {
    const rounds = [...earlier, `${await task.step("first", () => version)} ${await task.receive("next")}`];
    await task.append("rounds", rounds.length);
    return rounds.length < 3 ? await task.continueWith(rounds) : [...rounds, await task.receive("early")];
  });
}

export const workflows: Readonly<Record<string, Scenario>> = {
  streams: {
    async write({ q, name }) {
      const type = streaming(q, name, "old");
      const done = await type.submit("done", { id: "done" });
      await suspend(type, ["open"]);
      await done.result(WAIT);
    },
    async resume({ q, name }) {
      const type = streaming(q, name, "new");
      const [open, done] = [type.handle("open"), type.handle("done")];
      for (const handle of [open, done]) {
        assert.equal(await handle.published("stage"), "old");
        assert.partialDeepStrictEqual(await handle.logs(), { lines: [{ message: "old" }] });
      }
      assert.deepEqual(await entriesOf(done.stream("out")), ["1 old outside", "2 old inside"]);
      await using _worker = type.start();
      await open.send("go", "new");
      assert.deepEqual(await entriesOf(open.stream("out", { after: 1 })), ["2 old inside", "3 new"]);
    },
  },
  "continued-task": {
    async write({ q, name }) {
      const type = continuing(q, name, "old");
      const handle = type.handle("t");
      await handle.send("early", "unreceived", { start: { input: [] } });
      await handle.send("next", "a", { id: "once" });
      const worker = type.start();
      await untilSuspended(handle);
      await worker.drain();
    },
    async resume({ q, name }) {
      const type = continuing(q, name, "new");
      const handle = type.handle("t");
      assert.equal((await handle.send("next", "again", { id: "once" })).duplicate, true);
      for (const value of ["b", "c"]) await handle.send("next", value);
      await using _worker = type.start();
      assert.deepEqual(await handle.result(WAIT), ["old a", "old b", "new c", "unreceived"]);
      assert.deepEqual(await entriesOf(handle.stream("rounds")), ["1 1", "2 2", "3 3"]);
    },
  },
  "step-kinds": {
    async write({ q, name }) {
      const type = stepKinds(q, name, () => Promise.reject(new Declined("declined")), notAgain);
      await suspend(type, ["backoff", "error", "patched", "race", "spawn", "cleanup"]);
    },
    async resume({ q, name }) {
      let cleanups = 0;
      const type = stepKinds(
        q,
        name,
        ({ attempt }) => `attempt ${attempt}`,
        () => {
          cleanups++;
        },
      );
      await type.handle("cleanup").cancel();
      await type.handle("race").send("late");
      await using _worker = type.start();
      await using _shipper = q.tasks.type<string, string>(`${name}-child`).work((item) => `${item} shipped`);
      assert.deepEqual(
        await Promise.all(["backoff", "error", "patched", "race", "spawn"].map((id) => type.handle(id).result(WAIT))),
        ["attempt 2", true, true, "now", "book shipped"],
      );
      await assert.rejects(type.handle("cleanup").result(WAIT), { code: "TASK_CANCELLED" });
      assert.equal(cleanups, 1);
    },
  },
  "task-deadline": {
    write: ({ q, name }) => suspend(withDeadline(q, name), ["t"]),
    async resume({ q, name }) {
      const type = withDeadline(q, name);
      await using _worker = type.start().on("failed", () => undefined);
      await assert.rejects(type.handle("t").result(WAIT), { code: "TASK_FAILED", message: /deadline/ });
    },
  },
  "held-key": {
    async write({ q, name }) {
      const type = holding(q, name, []);
      await suspend(type, ["holder"], { key: "k" });
      await type.submit("next", { id: "next", key: "k" });
    },
    async resume({ q, name }) {
      const finished = [];
      const type = holding(q, name, finished);
      await using _worker = type.start({ concurrency: 1 });
      await (await type.submit("other", { key: "other" })).result(WAIT);
      await type.handle("holder").send("go");
      await type.handle("next").result(WAIT);
      assert.deepEqual(finished, ["other", "holder", "next"]);
    },
  },
  "schema-output": {
    write: ({ q, name }) => suspend(withSchema(q, name, "old"), ["t"]),
    async resume({ q, name }) {
      const type = withSchema(q, name, "new");
      await using _worker = type.start();
      assert.deepEqual(await type.handle("t").result(WAIT), { id: "t", generated: "old" });
    },
  },
  "large-result": {
    async write({ q, name }) {
      const type = q.tasks.define(name, () => LARGE);
      await using _worker = type.start();
      await (await type.submit(null, { id: "t" })).result(WAIT);
    },
    async resume({ q, name }) {
      assert.ok((await q.tasks.type(name).handle("t").result(WAIT)) === LARGE);
    },
  },
};

/** Each input names what the workflow stores before it is suspended. An hour has passed when a test opens a fixture. */
function stepKinds(q, name, charge, cleanUp) {
  const handler = async (kind, task) => {
    const afterSleep = (value) => task.sleep("hour", HOUR_MS).then(() => value);
    const kinds = {
      backoff: () => task.step("charge", charge, { attempts: 2, retry: () => HOUR_MS }),
      error: () => task.step("charge", charge).catch((error) => afterSleep(error instanceof Declined)),
      patched: () => afterSleep(task.patched("change")),
      race: async () =>
        afterSleep((await task.race({ late: task.receive("late"), now: task.step("now", () => 1) })).winner),
      spawn: async () => (await task.spawn("ship", q.tasks.type(`${name}-child`), "book")).result(),
      cleanup: () => {
        task.onCancel("undo", cleanUp);
        return task.sleep("century", DECADES_MS);
      },
    };
    return await kinds[kind]();
  };
  return q.tasks.define(name, handler, { errors: [Declined] });
}

function withDeadline(q, name) {
  return q.tasks.define(name, (_, task) => task.receive("never"), { deadlineMs: HOUR_MS });
}

function holding(q, name, finished) {
  const handler = async (input, task) => {
    if (input === "holder") await task.receive("go");
    finished.push(input);
  };
  return q.tasks.define(name, handler, { perKey: { concurrency: 1, holdWhileWaiting: true } });
}

/** The schema has a default that differs in each process, as a generated ID does. */
function withSchema(q, name, generated) {
  const validate = (input) => ({ value: { generated, ...(typeof input === "string" ? { id: input } : input) } });
  const schema = { "~standard": { version: 1, vendor: "test", validate } };
  return q.tasks.define(name, (input, task) => task.sleep("hour", HOUR_MS).then(() => input), { schema });
}
