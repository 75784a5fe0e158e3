/** What many readers of large streams and results cost an API that reaches its store over the network. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { setImmediate as nextIteration } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { connect, start } from "../../../src/index.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { freeUrl } from "../../support/ports.ts";

setFlagsFromString("--expose-gc");
const collect = runInNewContext("gc");
const [READERS, SMALL, LARGE, BYTES] = [30, 200, 20, 4_000_000];

const [dataDir, endpoint] = [mkdtempSync(join(tmpdir(), "quorate-api-")), await freeUrl()];
const server = await start({ dataDir, listenClientUrls: [endpoint], sessionTtlMs: 120_000 });
const q = await connect(endpoint);
const handler = async (_, task) => {
  // The average size says little about any entry.
  const sizes = [...Array(SMALL).fill(1), ...Array(LARGE).fill(BYTES / LARGE)];
  await Promise.all(sizes.map((size) => task.append("s", "x".repeat(size))));
  await task.publish("ready", true);
  if ((await task.receive("end")) === "failed") throw new Error("no paper");
  return "x".repeat(BYTES);
};
server.tasks
  .define("build", handler, { attempts: 1 })
  .start()
  .on("failed", () => undefined);
const type = q.tasks.type("build");
const api = taskApi({ types: [type], authorize: () => true, timeoutMs: 600_000, heartbeatMs: 600_000 });
after(async () => {
  await api.close();
  await q.close();
  await server.close();
  rmSync(dataDir, { recursive: true });
});

const open = (path, init) => api.fetch(new Request(`http://localhost/tasks/build/${path}`, init));
const all = (read) => Promise.all(Array.from({ length: READERS }, (_, n) => read(n)));

async function submit(id, state) {
  const handle = await type.submit(null, { id });
  await handle.published("ready", { until: true });
  if (state !== "open") await Promise.allSettled([handle.send("end", state), handle.result()]);
  return handle;
}

async function liveBytes() {
  for (let round = 0; round < 2; round++) await nextIteration().then(() => collect());
  const { heapUsed, external } = process.memoryUsage();
  return heapUsed + external;
}

/** Returns a function that returns the size of the values that the client has read since. */
function countReads(t) {
  const { store } = type.childType.typeContext;
  const range = store.range.bind(store);
  let bytes = 0;
  store.range = async (...args) => {
    const response = await range(...args);
    for (const { value } of response.kvs) bytes += value.length;
    return response;
  };
  t.after(() => void (store.range = range));
  return () => bytes;
}

function assertCopies(t, bytes, limit) {
  t.diagnostic(`${(bytes / BYTES).toFixed(1)} copies`);
  assert.ok(bytes < limit * BYTES, `${bytes / BYTES} copies`);
}

for (const state of ["open", "done", "failed"]) {
  test(`stalled readers do not each hold the stream of a task that is ${state}`, async (t) => {
    await submit(state, state);
    const before = await liveBytes();
    const readers = await all(async (n) => {
      const reader = (await open(`${state}/streams/s?after=${SMALL - 1 - n}`)).body.getReader();
      await reader.read();
      assert.match(Buffer.from((await reader.read()).value).toString(), new RegExp(`^id: ${SMALL - n}\n`));
      return reader;
    });
    assertCopies(t, (await liveBytes()) - before, 4);
    await Promise.all(readers.map((reader) => reader.cancel()));
  });
}

test("readers of a finished task share its archive", async (t) => {
  const handle = await submit("archive", "failed");
  for (const read of [
    async () => assert.match(await (await open(`archive/streams/s?after=${SMALL + LARGE}`)).text(), /no paper/),
    async () => assert.equal(await handle.published("ready"), true),
  ]) {
    const bytes = countReads(t);
    await all(read);
    assertCopies(t, bytes(), 8);
  }
});

test("polls share the reads of a result, and one that leaves does not disturb the others", async (t) => {
  const [handle, bytes, leaving] = [await submit("polled", "open"), countReads(t), new AbortController()];
  const left = open("polled?waitMs=50000", { signal: leaving.signal });
  const polls = all(() => open("polled?waitMs=50000"));
  assert.equal((await (await open("polled?waitMs=1")).json()).result, null);
  leaving.abort();
  await handle.send("end");
  for (const response of await polls) assert.equal((await response.json()).result.length, BYTES);
  await left;
  assertCopies(t, bytes(), 8);
});

test("stalled callers share a result, also if they arrive one by one", async (t) => {
  await submit("stalled", "done");
  const [before, responses] = [await liveBytes(), []];
  while (responses.length < 10) responses.push(await open("stalled"));
  assertCopies(t, (await liveBytes()) - before, 4);
  assert.equal((await responses[0].json()).result.length, BYTES);
});

test("a status is never older than its request", async (t) => {
  const handle = await type.submit(null, { id: "fresh", delayMs: 86_400_000 });
  const [isRead, mayReturn, status] = [Promise.withResolvers(), Promise.withResolvers(), handle.status.bind(handle)];
  t.mock.method(type, "handle", () => ({ lenient: () => handle }));
  t.mock.method(handle, "status", async (call) => {
    const read = await status(call);
    isRead.resolve();
    return await mayReturn.promise.then(() => read);
  });
  const earlier = open("fresh");
  await isRead.promise;
  await handle.cancel();
  const later = open("fresh");
  await nextIteration();
  mayReturn.resolve();
  assert.equal((await (await earlier).json()).state, "waiting");
  assert.equal((await (await later).json()).state, "cancelled");
});
