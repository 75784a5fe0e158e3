/** The `Stores` class of docs/operations/scaling.md, on simulated clusters. */
// Needs its own process: it loads a copy of the recipe from a temporary project.
import assert from "node:assert/strict";
import { copyFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { rendezvous } from "../../src/index.ts";
import { testCluster } from "../../src/testkit/index.ts";
import { root } from "./page.ts";
import { createProject } from "./project.ts";

const project = createProject();
copyFileSync(join(root, "examples/recipes/stores.ts"), join(project, "stores.ts"));
const { Stores } = await import(pathToFileURL(join(project, "stores.ts")).href);
rmSync(project, { recursive: true });

const TENANTS = Array.from({ length: 12 }, (_, n) => `tenant-${n}`);
const locateAll = (stores) => Promise.all(TENANTS.map((tenant) => stores.locate(tenant)));

/** Registers store "a". The addresses are "a" and "b". */
async function setUp(t) {
  const stack = new AsyncDisposableStack();
  t.after(() => stack.disposeAsync());
  const create = async () => stack.use(await testCluster({ members: 1 }));
  const clusters = { a: await create(), b: await create() };
  const directory = await clusters.a.connect();
  const open = async (connect = (address) => clusters[address].connect()) =>
    stack.use(await Stores.open(directory, connect));
  const stores = await open();
  await stores.set("a", "a");
  return { clusters, directory, open, stores };
}

test("a new store separates no tenant from its workflows, unique tasks and locks", async (t) => {
  const { open, stores } = await setUp(t);
  const sync = (q, key) => q.tasks.type("sync").submit(null, { unique: { key, until: "finished" } });
  (await stores.of("worker")).tasks.type("flow").work((_, task) => task.receive("stop"));
  for (const tenant of TENANTS) {
    const q = await stores.of(tenant);
    await q.tasks.type("flow").submit(null, { id: tenant });
    await sync(q, tenant);
    await q.lock(tenant).acquire({ detached: true });
  }
  await stores.set("b", "b");
  await stores.set("a", "a", 0);
  const later = await open();
  for (const tenant of TENANTS) {
    const q = await later.of(tenant);
    const flow = q.tasks.type("flow").handle(tenant);
    await flow.send("stop", tenant);
    assert.equal(await flow.result(), tenant);
    assert.equal((await sync(q, tenant)).duplicate, true);
    assert.equal(await q.lock(tenant).tryAcquire(), null);
  }
  assert.equal(await later.locate("new"), "b");
});

test("processes that have seen different stores agree on a new tenant", async (t) => {
  const { open, stores } = await setUp(t);
  const [slow, before] = [await open(), await stores.refresh()];
  t.mock.method(slow, "refresh", async () => {
    await stores.set("b", "b");
    await stores.pin("new", "b");
    return before;
  });
  assert.equal(await slow.locate("new"), "b");
});

test("it chooses the same stores as plain hashing, so both can run during a switch", async (t) => {
  const { open, stores } = await setUp(t);
  await stores.set("b", "b");
  const hashed = TENANTS.map((tenant) => rendezvous([{ id: "a" }, { id: "b" }]).locate(tenant).id);
  assert.deepEqual(await locateAll(stores), hashed);
  await stores.set("c", "b", 100);
  assert.deepEqual(await locateAll(await open()), hashed);
});

test("a new address replaces the client, and a cached tenant needs no directory", async (t) => {
  const { clusters, directory, stores } = await setUp(t);
  await (await clusters.b.connect()).kv.put("where", "b");
  const old = await stores.of("acme");
  await stores.set("a", "b");
  await stores.refresh();
  await directory.close();
  assert.equal((await (await stores.of("acme")).kv.get("where")).value, "b");
  await stores.close();
  await assert.rejects(old.kv.get("where"), { code: "CLOSED" });
  await assert.rejects(stores.of("acme"), /closed/);
});

test("an unreachable store is reported, affects only its tenants, and is tried again", async (t) => {
  const { clusters, open, stores } = await setUp(t);
  const { mock } = t.mock.method(console, "error", () => undefined);
  await stores.pin("up", "a");
  await stores.set("b", "b");
  await stores.pin("down", "b");
  let down = "b";
  const other = await open((at) => (at === down ? Promise.reject(new Error("refused")) : clusters[at].connect()));
  await other.of("up");
  await assert.rejects(other.of("down"), /refused/);
  assert.match(mock.calls[0].arguments[0], /store "b"/);
  down = "";
  await other.of("down");
});

test("a process without requests connects to a new store", async (t) => {
  const { clusters, open, stores } = await setUp(t);
  const connected = Promise.withResolvers();
  await open((address) => {
    if (address === "b") connected.resolve(null);
    return clusters[address].connect();
  });
  await stores.set("b", "b");
  await connected.promise;
});

test("mistakes are refused", async (t) => {
  const { stores } = await setUp(t);
  await assert.rejects(stores.of(undefined), /tenant is undefined/);
  await assert.rejects(stores.pin("acme", "b"), /not in the directory/);
  await assert.rejects(stores.set("b", "b", Number.NaN), /weight is NaN/);
  await stores.pin("acme", "a");
  for (const id of ["a", "b"]) await stores.set(id, id, 0);
  await assert.rejects(stores.pin("acme", "b"), /is on store "a"/);
  await assert.rejects(stores.of("new"), /no store accepts/);
});
