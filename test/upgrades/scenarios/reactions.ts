/** State that only 0.13 and later write: a notice of `whenEnded`, a task that is collecting items, and replaced tasks. */
import assert from "node:assert/strict";
import { DECADES_MS, type Scenario, suspend, WAIT } from "./scenario.ts";

const later = { delayMs: DECADES_MS };
const unique = { key: "booking", until: "finished", onConflict: "replace" } as const;
const debounce = { key: "user", windowMs: 60_000, collect: { maxItems: 10 } };
const followed = (name) => ({ whenEnded: { cancelled: `${name}-follower` } });

const booking = (q, name, events) =>
  q.tasks.define(name, async (id, task) => {
    task.onCancel("release", () => void events.push(`release ${id}`));
    await task.step("book", () => void events.push(`book ${id}`));
    if (id === "old") await task.receive("never");
  });

export const reactions: Readonly<Record<string, Scenario>> = {
  reactions: {
    async write({ q, name }) {
      const type = q.tasks.type(name, followed(name));
      for (const id of ["replaced", "holder"]) await type.submit(id, { id, unique, ...later });
      for (const item of [1n, 2n]) await q.tasks.type(`${name}-digest`).submit([item], { debounce });
    },
    async resume({ q, name }) {
      const type = q.tasks.type(name, followed(name));
      assert.equal((await type.handle("holder").status({ details: true })).replaces.id, "replaced");
      const [first, second] = [Promise.withResolvers(), Promise.withResolvers()];
      await using _follower = q.tasks
        .type(`${name}-follower`)
        .work(({ id }) => (id === "replaced" ? first : second).resolve(id));
      await using _worker = type.work((input) => input);
      assert.equal(await type.run("last", { unique, ...WAIT }), "last");
      assert.deepEqual(await Promise.all([first.promise, second.promise]), ["replaced", "holder"]);
      const digest = q.tasks.type(`${name}-digest`);
      const [{ id }] = await Array.fromAsync(digest.list());
      assert.deepEqual((await digest.handle(id).status({ details: true })).input, [1n, 2n]);
    },
  },
  /** Since 0.14, it has the types of the followers that have led to it. */
  "child-of-follower": {
    async write({ q, name }) {
      const type = q.tasks.type(name, followed(name));
      await using _worker = type.work(() => {});
      const spawned = Promise.withResolvers();
      await using _follower = q.tasks
        .type(`${name}-follower`)
        .work(async (_, task) => spawned.resolve((await task.spawn("again", type, null, later)).id));
      await (await type.submit(null, later)).cancel();
      return await spawned.promise;
    },
    async resume({ q, name, saved }) {
      const child = q.tasks.type(name, followed(name)).handle(saved);
      await child.cancel();
      const { state, follower } = await child.status({ details: true });
      assert.deepEqual([state, follower], ["cancelled", undefined]);
    },
  },
  "pending-cleanup-of-replaced": {
    async write({ q, name }) {
      const type = booking(q, name, []);
      await suspend(type, ["old"], { unique });
      await type.submit("new", { id: "new", unique, priority: 1 });
    },
    async resume({ q, name }) {
      const events = [];
      const type = booking(q, name, events);
      await using _worker = type.start({ concurrency: 2 });
      await type.handle("new").result(WAIT);
      assert.deepEqual(events, ["release old", "book new"]);
    },
  },
};
