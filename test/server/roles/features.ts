/** A use of each row of the table of prefixes in `docs/cluster/security.md`. Each name is its placeholder, such as `name` for `<name>`. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { directory } from "../../../src/backends/files/index.ts";
import {
  type GlobalTransaction,
  type Kv,
  kvParticipant,
  type Quorate,
  refused,
  saga,
  storeBarrier,
  storeParticipant,
  tcc,
} from "../../../src/index.ts";
import { replica } from "../../../src/integrations/merging/index.ts";

export interface Context {
  readonly q: Quorate;
  readonly root: Quorate;
  /** Runs the client's timers of the next hour. The test also does so after each use, with its workers still running. */
  readonly age: () => Promise<void>;
  /** Handles the rejection of background work, which the test sees as a denied request. */
  readonly background: (work: Promise<unknown>) => void;
  readonly path: string;
  /** A client of another store. */
  readonly local: Quorate;
}

const nothing = async (): Promise<void> => undefined;

/** Makes one caller wait while another holds the resource. */
function contend(resource: { run(use: () => Promise<void>): Promise<unknown> }): Promise<unknown> {
  return Promise.all([resource.run(nothing), resource.run(nothing)]);
}

async function runGroup(parents: Quorate, members: Quorate): Promise<void> {
  const parent = parents.tasks.define("parent", async (_: null, task) => {
    const group = task.group("rows", parents.tasks.type<number, number>("member"));
    await group.add("page", () => [{ input: 1 }]);
    return (await group.settled()).done;
  });
  const handle = await parent.submit(null);
  const workers = [parent.start(), members.tasks.define("member", (n: number) => n).start()];
  // The root client outlasts the test, so its worker stops with the other.
  void Promise.race(workers.map(({ ended }) => ended.catch(nothing))).then(() =>
    Promise.allSettled(workers.map((worker) => worker.drain())),
  );
  assert.equal(await handle.result(), 1);
}

async function transact({ q, local }: Context, kv: Kv): Promise<void> {
  q.transactions.use(storeParticipant("other", local.kv));
  for (const protocol of ["2pc", "3pc"] as const) {
    for (const locking of ["optimistic", "pessimistic"] as const) {
      await q.transaction(
        async (tx) => {
          await tx.on(local.kv).put(crypto.randomUUID(), "");
          const keys = tx.on(kv, { locking });
          await keys.put("key", `${(await keys.get("key"))?.value ?? ""}x`);
        },
        { protocol, timeoutMs: 120_000 },
      );
    }
  }
  await q.transactions.recover();
  await q.transactions.list();
  assert.equal((await kv.get("key"))?.value, "xxxx");
}

/** Makes `write` wait for a distributed transaction that has read `key`, until it has taken the key's write lock. */
async function behindReader({ root }: Context, key: string, write: () => Promise<unknown>): Promise<void> {
  const reader = kvParticipant("reader", root.kv);
  const name = `quorate-${crypto.randomUUID()}`;
  const branch = await reader.begin(name, {});
  await branch.handle.get(key);
  await branch.prepare({});
  const written = write();
  while ((await Promise.race([written, root.kv.get(`txn/write/${key}`)])) === null) await sleep(10);
  await reader.abort(name, {});
  await written;
}

async function keyOfStep(local: Quorate): Promise<string> {
  await using type = local.sagas.define("key", saga<null>().step("step", { run: (_, { key }) => key }));
  return (await (await type.start(null)).result()).step;
}

async function callOnce(context: Context, kv: Kv): Promise<void> {
  const step = await keyOfStep(context.local);
  await behindReader(context, `${kv.scope.prefix}key`, () =>
    storeBarrier(kv, "name").once(step, (tx) => tx.put("key", "1")),
  );
}

async function sync({ age }: Context, site: Quorate, hub: Quorate, keys: number): Promise<void> {
  await replica(hub, "name").counter("sold").add(1);
  const stock = replica(site, "name").map("stock");
  await Promise.all(Array.from({ length: keys }, (_, n) => stock.put(`${n}`, "4")));
  await using link = replica(site, "name").sync(hub);
  await link.caughtUp();
  await age();
}

function defineWallets(q: Quorate, name = "name") {
  const wallets = q.entities.define(name, {
    initial: () => 0,
    methods: {
      add: (wallet, cents: number) => (wallet.state += cents),
      addLater: (wallet) => wallet.setAlarm("add", { delayMs: 1 }),
      pay: (wallet, to: string) => wallet.send(recipients(to), "a").add(1),
      mail: (wallet) => wallet.submit(q.tasks.type<null, void>("type"), null),
    },
    alarms: { add: (wallet) => void (wallet.state += 1) },
  });
  const recipients = (to: string) => defineWallets(q, to);
  return wallets;
}

export const FEATURES: Record<string, (context: Context) => Promise<unknown>> = {
  "Keys, watches and key-value transactions in a namespace": async (context) => {
    const { q } = context;
    const kv = q.kv.namespace("namespace");
    await kv.cache({ prefix: "" });
    await kv.put("key", "1", { lease: await q.session({ ttlMs: 86_400_000 }) });
    const copy = () => kv.transaction(async (tx) => tx.put("copy", (await tx.get("key"))?.value ?? ""));
    await behindReader(context, "namespacecopy", copy);
  },
  Mutex: ({ q }) => contend(q.lock("name")),
  "Multi-lock": ({ q }) => contend(q.multiLock(["name", "other"])),
  "Read-write lock": ({ q }) => Promise.all([q.readWriteLock("name").write, q.readWriteLock("name").read].map(contend)),
  Semaphore: ({ q }) => contend(q.semaphore("name", { permits: 1 })),
  Election: async ({ q }) => {
    await (await q.election("name").campaign("a")).proclaim("b");
    await q.election("name").observe().next();
  },
  "Ranked election": ({ q }) => q.rankedElection("name").campaign({ number: 1, value: "a" }),
  "Group membership": async ({ q }) => {
    await (await q.group("name").join("a", "idle")).update("busy");
    await q.group("name").members();
  },
  Partitions: async ({ q }) => {
    const partitions = q.partitions("name", { count: 1 });
    await new Promise<void>((resolve, reject) => {
      const owning = partitions.own(async ({ signal }) => {
        resolve();
        await once(signal, "abort");
      });
      owning.catch(reject);
    });
    await partitions.ownerOf("a");
  },
  Barrier: async ({ q }) => {
    await q.barrier("name").close();
    await Promise.all([q.barrier("name").wait(), q.barrier("name").open()]);
  },
  "Double barrier": ({ q }) =>
    Promise.all([1, 2].map(async () => (await q.doubleBarrier("name", { parties: 2 }).enter()).leave())),
  Latch: async ({ q }) => {
    await q.latch("name").set(1);
    await Promise.all([q.latch("name").wait(), q.latch("name").countDown()]);
  },
  Counter: async ({ q }) => {
    await q.counter("name").add();
    await q.counter("name", { layout: "per-writer" }).add();
  },
  "Sharded counter": async ({ q }) => {
    await q.shardedCounter("name").add();
    await q.shardedCounter("name").get();
  },
  "Atomic value": ({ q }) => q.atomicValue("name").update(() => "1"),
  "Block IDs": ({ q }) => q.blockIds("name").next(),
  "Snowflake IDs": ({ q }) => q.snowflakeIds("name").next(),
  "Rate limiter": ({ q }) => q.rateLimiter("name", { limit: 1, windowMs: 1_000 }).acquire(),
  Queue: async ({ q }) => {
    const queue = q.queue("name");
    await queue.send("now", { id: "1" });
    await queue.send("later", { delayMs: 30_000 });
    await new Promise((resolve) => void queue.process(async (message) => resolve(message)));
    await queue.length();
  },
  Topic: async ({ q }) => {
    await q.topic("name").publish("a");
    const group = q.topic("name").group("group");
    await new Promise((resolve) => void group.process(async (message) => resolve(message)));
    await group.lag();
  },
  "Tasks and workflows": async ({ q }) => {
    const type = q.tasks.define(
      "name",
      async (_: null, task) => {
        await task.step("step", () => 1);
        if (task.attempt === 1) throw new Error("retry");
        await task.publish("stage", "waiting");
        return await task.receive("message");
      },
      { retry: { baseMs: 1 }, perType: { concurrency: 2, rate: { limit: 100, windowMs: 1_000 } } },
    );
    await (await type.submit(null)).cancel();
    const handle = await type.submit(null);
    type.start();
    await handle.send("message", 1);
    assert.equal(await handle.result(), 1);
    // The second task waits for the former holder of its unique key.
    const unique = { key: "key", until: "finished", onConflict: "replace" } as const;
    const first = await type.submit(null, { unique });
    while ((await first.status()).state !== "running" && (await first.status()).stage !== "suspended") await sleep(10);
    const second = await type.submit(null, { unique });
    await second.send("message", 2);
    assert.equal(await second.result(), 2);
  },
  "Tasks with `keepLatest`": async ({ q, age }) => {
    const type = q.tasks.define("name", (n: number) => n, { keepLatest: { done: 1 } });
    const handles = [await type.submit(1), await type.submit(2)];
    type.start();
    await Promise.all(handles.map((handle) => handle.result()));
    while ((await Array.fromAsync(type.list({ state: "done" }))).length > 1) await age();
  },
  "Tasks with `after`": async ({ q }) => {
    const [first, second] = [q.tasks.define("dependency", (n: number) => n), q.tasks.define("name", (n: number) => n)];
    const handle = await second.submit(2, { after: [await first.submit(1)] });
    for (const type of [first, second]) type.start();
    await handle.result();
  },
  "Workers with `whenEnded`": async ({ q }) => {
    const followed = Promise.withResolvers<void>();
    const follower = q.tasks.define("follower", () => followed.resolve());
    const type = q.tasks.define("name", () => {}, { whenEnded: { cancelled: follower } });
    for (const each of [type, follower]) each.start();
    await (await type.submit(undefined, { delayMs: 600_000 })).cancel();
    await followed.promise;
  },
  "Child tasks": async ({ q, background }) => {
    const child = q.tasks.define("child", (n: number) => n);
    const parent = q.tasks.define("parent", (n: number, task) => task.call("call", child, n));
    const handle = await parent.submit(1);
    for (const type of [parent, child]) background(type.start().ended);
    assert.equal(await handle.result(), 1);
  },
  "Workers of a group's parent": ({ q, root }) => runGroup(q, root),
  "Workers of its members": async ({ q, root, age }) => {
    await runGroup(root, q);
    // The sweep looks for the parent.
    await age();
  },
  Schedules: async ({ q, age, background }) => {
    await q.schedules.put("name", { everyMs: 1_800_000, task: "type", overlap: "skip" });
    background(q.schedules.run());
    while ((await Array.fromAsync(q.tasks.type("type").list())).length === 0) await age();
    await q.schedules.trigger("name");
    await q.schedules.list();
  },
  Saga: async ({ q, background }) => {
    const plan = saga<boolean>()
      .step("first", { run: nothing, compensate: nothing })
      .step("second", { run: (fails) => (fails ? Promise.reject(refused("no")) : nothing()) });
    const type = q.sagas.define("name", plan);
    background(type.ended);
    await (await type.start(false)).result();
    await assert.rejects((await type.start(true)).result(), { code: "SAGA_COMPENSATED" });
  },
  TCC: async ({ q, background }) => {
    const type = q.tcc.define("name", tcc<null>().service("a", { try: nothing, confirm: nothing, cancel: nothing }));
    background(type.ended);
    await (await type.start(null)).result();
  },
  "`storeBarrier`": (context) => callOnce(context, context.q.kv),
  "`storeBarrier` in a namespace": (context) => callOnce(context, context.q.kv.namespace("namespace")),
  "Distributed transactions": (context) => transact(context, context.q.kv),
  "Distributed transactions in a namespace": (context) => transact(context, context.q.kv.namespace("namespace")),
  "Distributed transactions that submit or send": ({ q }) =>
    q.transaction(
      async (tx) => {
        await tx.on(q.tasks.type<number, void>("type")).submit(1);
        await tx.on(q.queue("name")).send("a");
      },
      { timeoutMs: 120_000 },
    ),
  "Entities: `read()`, `list()` and `watch()`": async ({ q, root }) => {
    await defineWallets(root).get("a").add(1);
    const wallets = defineWallets(q);
    assert.equal(await wallets.read("a"), 1);
    assert.equal((await Array.fromAsync(wallets.list())).length, 1);
    for await (const state of wallets.watch("a")) return assert.equal(state, 1);
  },
  "Entities: all calls": async ({ q, root }) => {
    const wallets = defineWallets(q);
    const contend = async (each: typeof wallets): Promise<void> => {
      for (let n = 0; n < 5; n++) await each.get("a", { callId: crypto.randomUUID() }).add(1);
    };
    await Promise.all([wallets, defineWallets(root)].map(contend));
    assert.equal(await wallets.get("a").add(0), 10);
    await wallets.erase("a");
  },
  "Entities that set alarms, send or submit": async ({ q }) => {
    const wallet = defineWallets(q).get("a");
    await wallet.addLater();
    await wallet.pay("recipient");
    await wallet.mail();
  },
  "Entities: `start()`": async ({ q, root, background }) => {
    const wallets = defineWallets(root);
    await wallets.get("b").pay("name");
    await wallets.get("b").addLater();
    background(defineWallets(q).start().ended);
    for (const key of ["a", "b"]) for await (const state of wallets.watch(key)) if (state === 1) break;
  },
  "Entities in a transaction": async ({ q, local }) => {
    q.transactions.use(storeParticipant("other", local.kv));
    const [here, there] = [defineWallets(q), defineWallets(local)];
    await here.get("a").add(1);
    const transfer = (tx: GlobalTransaction) =>
      Promise.all([tx.on(here).get("a").add(-1), tx.on(there).get(crypto.randomUUID()).add(1)]);
    assert.deepEqual(await q.transaction(transfer, { timeoutMs: 120_000 }), [0, 1]);
  },
  "Service registration": async ({ q }) => {
    await q.services.register({ service: "name", id: "a", address: "127.0.0.1", port: 1 });
    await q.services.drain("name", "a");
  },
  "Service lookup": async ({ q }) => {
    await q.services.instances("name");
    await q.services.watch("name").next();
  },
  Files: async ({ q, path }) => {
    const files = q.files("name", { storage: directory(path) });
    await files.put("a", "text");
    await files.rename("a", "b");
    assert.equal(await (await files.get("b"))?.text(), "text");
    await files.delete("b");
    await files.gc();
  },
  "Replica, on the hub": (context) => sync(context, context.local, context.q, 1),
  // A link stores its progress only if it has over a page of keys to compare.
  "Replica, on the store that calls `sync()`": (context) => sync(context, context.q, context.local, 130),
  "Lists of all names or workers": async ({ q }) => {
    await Promise.all([q.queueNames(), q.topicNames(), q.workers(), q.services.list()]);
    for (const kind of [q.tasks, q.sagas]) await Array.fromAsync(kind.types());
  },
};
