/** The owner and the caller of docs/coordination/partitions.md, as the page has them. Each owner is a process. */
// Needs its own process: it loads a copy of the page's code from a temporary project.
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { connect, start } from "../../src/index.ts";
import { eventually } from "../support/eventually.ts";
import { FaultProxy } from "../support/fault-proxy.ts";
import { freePort } from "../support/ports.ts";
import { codeOn } from "./page.ts";
import { createProject } from "./project.ts";

const OPTIONS = { connectTimeoutMs: 60_000, timeoutMs: 60_000, sessionTtlMs: 60_000 };
const LIMIT = { timeout: 180_000 };
const KEYS = Array.from({ length: 16 }, (_, n) => `room ${n}@a/b?é%`);

const project = createProject();
const { text } = codeOn("docs/coordination/partitions.md").find(({ source }) => source.text.includes("serve(")).source;
const [, imports, definitions] = /^((?:import [^\n]*\n)+)(.*)^const stop = /ms.exec(text);
writeFileSync(
  join(project, "page.ts"),
  `${imports}export default (q) => { ${definitions} return { rooms, serve, visit }; };`,
);
writeFileSync(
  join(project, "owner.ts"),
  `import { connect } from "quorate";
  import page from "./page.ts";
  const q = await connect(process.argv[2], ${JSON.stringify(OPTIONS)});
  const stop = new AbortController();
  process.once("SIGTERM", () => stop.abort()).once("disconnect", () => process.exit(1));
  process.on("message", (ms) => process.send("stalls", () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)));
  await page(q).serve(stop.signal);
  await q.close();
  process.exit(0);`,
);

const port = await freePort();
const server = await start({
  timeoutMs: 60_000,
  dataDir: join(project, "data"),
  listenClientUrls: [`http://127.0.0.1:${port}`],
});
const link = await FaultProxy.start(port);
const q = await connect(`127.0.0.1:${link.port}`, OPTIONS);
const { rooms, visit } = (await import(pathToFileURL(join(project, "page.ts")).href)).default(q);
const startOwner = () => fork(join(project, "owner.ts"), [`127.0.0.1:${port}`], { execArgv: [] });
const owners = [startOwner(), startOwner()];
after(async () => {
  for (const owner of owners) owner.kill("SIGKILL");
  await q.close();
  link[Symbol.dispose]();
  await server.close();
  rmSync(project, { recursive: true });
});

const visits = new Map(KEYS.map((key) => [key, 0]));
/** Fails unless the call has run exactly once, for its own key. Only one may be in flight for each key. */
async function count(key: string): Promise<void> {
  const expected = visits.get(key) + 1;
  assert.equal(await (await visit(key)).text(), `visit ${expected} to ${key}`);
  visits.set(key, expected);
}

async function sharedByTwo(): Promise<void> {
  const check = async () => {
    const values = await Promise.all(KEYS.map(async (key) => (await rooms.ownerOf(key)).value));
    assert.equal(new Set(values).size, 2);
  };
  await eventually("two owners share the keys", check, { withinMs: 120_000 });
}

test("two owners serve keys that a URL must escape, also after a stall of 6 s", LIMIT, async () => {
  await sharedByTwo();
  for (let round = 0; round < 2; round++) await Promise.all(KEYS.map(count));
  await sleep(500);
  await Promise.all(owners.map((owner) => (owner.send(6_000), once(owner, "message"))));
  await Promise.all(KEYS.map(count));
});

test("a rolling deploy fails no call while the caller's connection to the store stalls for 3 s", LIMIT, async (t) => {
  /** When the latest request that got status 421 was sent. */
  let refusedAt = 0;
  const send = fetch;
  t.mock.method(globalThis, "fetch", async (...args) => {
    const sentAt = performance.now();
    const response = await send(...args);
    if (response.status === 421) refusedAt = Math.max(refusedAt, sentAt);
    return response;
  });
  async function stopInStall(owner): Promise<void> {
    await sharedByTwo();
    link.freeze();
    owner.kill("SIGTERM");
    const healed = sleep(3_000).then(() => link.heal());
    assert.deepEqual(await once(owner, "exit"), [0, null]);
    // An earlier exit resets only the requests that are in flight at that moment, which a run can miss.
    assert.ok(performance.now() - refusedAt >= 2_000, "the owner has closed while callers still sent to it");
    await healed;
  }
  async function deploy(): Promise<void> {
    await stopInStall(owners[0]);
    owners.push(startOwner());
    await stopInStall(owners[1]);
  }
  let isDeploying = true;
  const traffic = KEYS.map(async (key) => {
    for (; isDeploying; await sleep(250)) await count(key);
  });
  await Promise.all([deploy().finally(() => (isDeploying = false)), ...traffic]).finally(() => (isDeploying = false));
  assert.ok(refusedAt > 0, "no call has reached a former owner");
});

test("an owner exits although a caller never stops sending to it", LIMIT, async () => {
  const [owner, { value }] = [owners.at(-1), await rooms.ownerOf("lobby")];
  owner.kill("SIGTERM");
  while (owner.exitCode === null) await Promise.all([fetch(`${value}/lobby`).catch(() => undefined), sleep(250)]);
  assert.equal(owner.exitCode, 0);
});
