/** Uncaught errors in a child that has run other calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isolated } from "../../../src/integrations/isolated/index.ts";
import { serve, writeModule } from "./fixture.ts";

const MODULE = writeModule(`
  let isDue = false, raised;
  const later = (action) => {
    raised = Promise.withResolvers();
    const timer = setInterval(() => {
      if (!isDue) return;
      clearInterval(timer);
      setImmediate(raised.resolve);
      action();
    }, 5);
  };
  const jobs = {
    tidy: (task) => task.progress(1),
    rejects: () => later(() => Promise.reject(new Error("late"))),
    throws: () => later(() => { throw new Error("late"); }),
    writes: (task) => later(() => task.guard.put("late", "")),
    opensPool: () => void setInterval(() => {}, 1_000),
    async healthy(task) {
      isDue = true;
      await raised?.promise;
      await task.checkpoint(1);
    },
    async crashes(task) {
      Promise.reject(new Error("own"));
      await task.checkpoint(1);
    },
    returns: () => void Promise.reject(new Error("own")),
  };
  export default async (job, task) => (await jobs[job](task), process.pid);`);
const handler = isolated(MODULE);

for (const job of ["rejects", "throws", "writes"]) {
  test(`work that ${job} after its task has ended costs the next task one attempt`, async (t) => {
    const { run, failures } = serve(t, isolated(MODULE), { attempts: 2 });
    const pid = await run(job);
    assert.notEqual(await run("healthy"), pid);
    assert.equal(failures.length, 1);
    assert.match(failures[0].reason, /uncaught error: .*(late|after its handler had ended)/);
  });
}

for (const first of ["tidy", "opensPool"]) {
  for (const job of ["crashes", "returns"]) {
    test(`a call that ${job} with an unhandled rejection fails after the call ${first}`, async (t) => {
      const { run } = serve(t, handler);
      await run(first);
      await assert.rejects(run(job), /uncaught error: Error: own/);
    });
  }
}
