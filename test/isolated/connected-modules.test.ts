/** Whose uncaught error it is, in a child that keeps a connection open. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import { test } from "node:test";
import { isolated } from "../../src/isolated/index.ts";
import { serve, warningsOf, writeModule } from "./fixture.ts";

const echo = createServer((socket) =>
  socket
    .unref()
    .on("error", () => undefined)
    .pipe(socket),
);
await once(echo.listen(0, "127.0.0.1").unref(), "listening");

const moduleOf = (setup: string) =>
  writeModule(`
  import { once } from "node:events";
  import { connect } from "node:net";
  let pool, isDue, buffered;
  const open = () => once((pool = connect(${echo.address().port}, "127.0.0.1")), "connect");
  const query = () => (pool.write("x"), once(pool, "data"));
  const raised = Promise.withResolvers();
  const raise = () => { isDue = false; setImmediate(raised.resolve); throw new Error("late"); };
  ${setup};
  const jobs = {
    open,
    query,
    "a query": () => void once(pool, "data").then(raise),
    "a callback": () => void pool.once("data", raise),
    "a timer": () => void setInterval(async () => isDue && raise(), 5),
    "a buffered write": () => void (buffered = true),
    healthy: () => ((isDue = true), pool.write("x"), raised.promise),
    rejects: () => void Promise.reject(new Error("own")),
    "rejects after a query": () => query().then(jobs.rejects),
    throws: () => new Promise((done) => setImmediate(() => { done(); throw new Error("own"); })),
  };
  export default async (job, task) => (await jobs[job](), await task.checkpoint(1), process.pid);`);

for (const [setup, first, job, options] of [
  ["await open()", "query", "rejects after a query", {}],
  ["open(); setInterval(() => {}, 1e6)", "query", "throws", {}],
  ["", "open", "rejects", {}],
  ["", "open", "rejects after a query", { onUncaught: "fail" }],
] as const) {
  test(`a call that ${job} fails beside a connection of ${setup ? "its module" : "an earlier call"}`, async (t) => {
    const { run } = serve(t, isolated(moduleOf(setup), options));
    await run(first);
    await assert.rejects(run(job), /uncaught error: Error: own/);
  });
}

for (const job of ["a query", "a callback", "a timer", "a buffered write"]) {
  test(`${job} that an earlier call has left does not fail a healthy task`, async (t) => {
    const flush = job === "a buffered write" ? "setInterval(async () => isDue && buffered && raise(), 5)" : "";
    const [{ run }, warnings] = [serve(t, isolated(moduleOf(`await open(); ${flush}`))), warningsOf(t)];
    const pid = await run(job);
    assert.equal(await run("healthy"), pid);
    assert.match(warnings.join(), /late.*An earlier call/s);
  });
}
