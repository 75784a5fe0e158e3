import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as settle } from "node:timers/promises";
import { runInParallel } from "./parallel.mjs";

/** Starts 20 jobs of each given kind on two cores. `end` finishes a running job. */
function start(t, kinds) {
  t.mock.timers.enable({ apis: ["setInterval"] });
  const jobs = kinds.flatMap((kind) =>
    Array.from({ length: 20 }, (_, n) => ({
      name: `${kind}${n}`,
      cpuBound: kind === "cpu",
      exclusive: kind === "alone",
    })),
  );
  const running = new Map();
  const machine = { spare: 0 };
  const abort = new AbortController();
  const options = { cores: 2, signal: abort.signal, spareShare: () => machine.spare };
  const ended = runInParallel(jobs, options, ({ name }) => new Promise((resolve) => running.set(name, resolve)));
  const end = async (name) => {
    running.get(name)();
    running.delete(name);
    await settle();
  };
  return { machine, abort, ended, end, names: () => [...running.keys()] };
}

test("a busy machine runs one CPU-bound job and two others, each kind in order", async (t) => {
  const { end, names } = start(t, ["io", "cpu"]);
  t.mock.timers.tick(60_000);
  assert.deepEqual(names(), ["cpu0", "io0", "io1"]);
  await end("cpu0");
  await end("io1");
  assert.deepEqual(names(), ["io0", "cpu1", "io2"]);
});

test("an idle machine gets more jobs up to a limit, and they are not replaced once it is busy", async (t) => {
  const { machine, end, names } = start(t, ["io"]);
  machine.spare = 0.5;
  t.mock.timers.tick(2_000);
  assert.equal(names().length, 4);
  t.mock.timers.tick(60_000);
  assert.equal(names().length, 10);
  machine.spare = 0;
  await end("io0");
  t.mock.timers.tick(60_000);
  assert.equal(names().length, 9);
});

test("CPU-bound jobs never outnumber the cores, and the run ends after the last one", async (t) => {
  const { machine, ended, end, names } = start(t, ["cpu"]);
  machine.spare = 1;
  for (let n = 0; n < 20; n++) {
    t.mock.timers.tick(2_000);
    assert.equal(names().length, Math.min(2, 20 - n));
    await end(`cpu${n}`);
  }
  await ended;
});

test("exclusive jobs wait for the earlier jobs and run one at a time, even on an idle machine", async (t) => {
  const { machine, ended, end, names } = start(t, ["io", "alone"]);
  machine.spare = 1;
  for (let n = 0; n < 20; n++) {
    assert.doesNotMatch(names().join(), /alone/);
    await end(`io${n}`);
  }
  for (let n = 0; n < 20; n++) {
    t.mock.timers.tick(2_000);
    assert.deepEqual(names(), [`alone${n}`]);
    await end(`alone${n}`);
  }
  await ended;
});

test("an exclusive job keeps its position, so that a run with a time limit reaches it", async (t) => {
  const { end, names } = start(t, ["alone", "io"]);
  await settle();
  for (let n = 0; n < 20; n++) {
    assert.deepEqual(names(), [`alone${n}`]);
    await end(`alone${n}`);
  }
  assert.deepEqual(names(), ["io0", "io1", "io2"]);
});

test("no job starts after an abort", async (t) => {
  const { abort, ended, end, names } = start(t, ["io", "cpu", "alone"]);
  abort.abort();
  for (const name of names()) await end(name);
  await ended;
  assert.deepEqual(names(), []);
});
