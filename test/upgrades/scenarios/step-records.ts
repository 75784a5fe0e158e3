/** What 0.4 and later releases store with a step besides its result: errors, starts and markers. */
import assert from "node:assert/strict";
import { notAgain, type Scenario, suspend, until, untilHanging, untilSuspended, WAIT } from "./scenario.ts";

/** Lets a task continue past `receive("go")`, and returns its result. */
async function finish(type, id) {
  await using _worker = type.start();
  await type.handle(id).send("go");
  return await type.handle(id).result(WAIT);
}

class Declined extends Error {}
class Expired extends Declined {}

/** What a step throws, and how its handler recognizes that. */
const THROWN = {
  data: [() => ({ status: 402 }), (thrown) => thrown.status === 402],
  properties: [
    () => Object.assign(new RangeError("limit"), { code: 23, response: { status: 429 } }),
    (error) => error instanceof RangeError && error.code === 23 && error.response.status === 429,
  ],
  absent: [() => new Error("offline"), (error) => error.response === undefined],
  listed: [
    () => Object.assign(new Expired("expired"), { month: 7 }),
    (error) => error instanceof Expired && error.month === 7,
  ],
  cause: [
    () => new TypeError("fetch failed", { cause: Object.assign(new Error("reset"), { code: "ECONNRESET" }) }),
    (error) => error instanceof TypeError && error.cause.code === "ECONNRESET",
  ],
  aggregate: [
    () => new AggregateError([new Error("first")], "all failed"),
    (error) => error instanceof AggregateError && error.errors[0].message === "first",
  ],
  timeout: [
    () => new DOMException("late", "TimeoutError"),
    (error) => error instanceof DOMException && error.name === "TimeoutError",
  ],
};

function withErrors(q, name, version, last) {
  const handler = async (input, task) => {
    const handled = [];
    for (const [kind, [create, recognizes]] of Object.entries(THROWN)) {
      const isKnown = await task.step(kind, () => version() && Promise.reject(create())).catch(recognizes);
      if (isKnown) handled.push(kind);
    }
    await task.step("fallback", version);
    if (input === "failed") await task.step("last", last);
    await task.receive("go");
    return handled;
  };
  return q.tasks.define(name, handler, { errors: [Declined, Expired], attempts: 1 });
}

/** The schema generates `fields`, which differ in each process. */
function withSchema(q, name, fields) {
  const schema = { "~standard": { version: 1, vendor: "test", validate: () => ({ value: fields }) } };
  const handler = async (input, task) => {
    await task.receive("deployed");
    await task.step("after", () => null);
    await task.receive("go");
    return [input.id, input.due.getTime(), `${typeof input.cents} ${input.cents}`, input.tags];
  };
  return q.tasks.define(name, handler, { schema });
}

function withChildren(q, name, undo) {
  return q.tasks.define(name, async (round, task) => {
    task.onCancel("undo", undo);
    await task.spawn("help", q.tasks.type(`${name}-child`), round);
    return round === "continued" ? await task.receive("never") : await task.continueWith("continued");
  });
}

export const stepRecords: Readonly<Record<string, Scenario>> = {
  "step-errors": {
    async write({ q, name }) {
      const type = withErrors(
        q,
        name,
        () => "old",
        () => Promise.reject(new Error("no disk")),
      );
      await suspend(type, ["waiting"]);
      await using _worker = type.start().on("failed", () => undefined);
      await assert.rejects((await type.submit("failed", { id: "failed" })).result(WAIT), /no disk/);
    },
    async resume({ q, name }) {
      const type = withErrors(q, name, notAgain, () => null);
      await type.handle("failed").retry();
      for (const id of ["waiting", "failed"]) assert.deepEqual(await finish(type, id), Object.keys(THROWN));
    },
  },
  "retyped-schema": {
    async write({ q, name }) {
      const first = withSchema(q, name, { id: "first", due: 1, cents: 1n, tags: ["a"] });
      const handle = await first.submit({}, { id: "t" });
      const worker = first.start();
      await untilSuspended(handle);
      await worker.drain();
      await handle.send("deployed");
      const second = withSchema(q, name, { id: "second", due: new Date(2), cents: 2n, tags: ["b"] }).start();
      await until("the task waits again", async () => assert.equal((await handle.status()).waitingFor?.[0].name, "go"));
      await second.drain();
    },
    async resume({ q, name }) {
      const type = withSchema(q, name, { id: "third", due: new Date(3), cents: 3n, tags: ["c"] });
      assert.deepEqual(await finish(type, "t"), ["first", 2, "bigint 1", ["a"]]);
    },
  },
  "recorded-start": {
    async write({ q, name }) {
      let saved = "";
      await untilHanging(async (hang) => {
        const charge = ({ key }) => {
          saved = key;
          return hang();
        };
        const type = q.tasks.define(name, (_, task) => task.step("charge", charge, { recordStart: true }));
        type.start();
        await type.submit(null, { id: "t" });
      });
      return saved;
    },
    async resume({ q, name, saved }) {
      const type = q.tasks.define(name, (_, task) =>
        task.patched("new provider") ? "charged twice" : task.step("charge", ({ key }) => key, { recordStart: true }),
      );
      await using _worker = type.start();
      assert.equal(await type.handle("t").result(WAIT), saved);
    },
  },
  "earlier-children": {
    write: ({ q, name }) => suspend(withChildren(q, name, notAgain), ["t"]),
    async resume({ q, name }) {
      let cleanups = 0;
      const type = withChildren(q, name, () => {
        cleanups++;
      });
      await using _worker = type.start();
      await type.handle("t").cancel({ allDescendants: true });
      await assert.rejects(type.handle("t").result(WAIT), { code: "TASK_CANCELLED" });
      assert.equal(cleanups, 1);
      await until("the children of both runs are cancelled", async () =>
        assert.equal((await q.tasks.type(`${name}-child`).counts()).cancelled, 2),
      );
    },
  },
};
