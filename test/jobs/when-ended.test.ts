/** Tests that each final failure and each cancellation gets one follower. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { rangeRequest } from "../../src/client/kv/requests.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { addClient, type TestClient } from "./program.ts";

const LATER = { delayMs: 86_400_000 };
const BOTH = { attempts: 1, whenEnded: { failed: "alert", cancelled: "alert" } };
const refuse = () => {
  throw new Error("the secret is wrong");
};

function scenario(
  name: string,
  body: (client: TestClient, world: MemoryWorld) => Promise<void>,
  warning?: RegExp,
): void {
  test(name, async () => {
    const world = new MemoryWorld();
    await world.runUntil(body(addClient(world), world));
    if (warning !== undefined) await expectWarning(warning);
  });
}

function startJobs({ q }: TestClient, options = BOTH) {
  return q.tasks
    .type("job", options)
    .work((input) => input === "ok" || refuse(), { concurrency: 16 })
    .on("failed", () => {});
}

/** Returns the inputs of all tasks of the type "alert". */
async function alerts({ q }: TestClient) {
  const type = q.tasks.type("alert");
  const tasks = await Array.fromAsync(type.list());
  return await Promise.all(tasks.map(async ({ id }) => (await type.handle(id).status({ details: true })).input));
}

async function endings(client: TestClient) {
  const texts: string[] = (await alerts(client)).map(({ id, state }) => `${id} ${state}`);
  return texts.sort();
}

const countKeys = ({ q }: TestClient, path: string) => q.kv.count({ prefix: `task/job//${path}` });

const warnings: string[] = [];
process.on("warning", ({ code, message }) => warnings.push(`${code} ${message}`));

async function expectWarning(pattern: RegExp): Promise<void> {
  await new Promise(setImmediate);
  assert.match(warnings.splice(0).join("\n"), pattern);
}

scenario("each way of ending gets one follower, from any client, and a success gets none", async (client, world) => {
  await using _worker = startJobs(client);
  await client.sleep(1_000);
  const job = addClient(world).q.tasks.type("job");
  await job.run("ok");
  const thrown = await job.submit("no", { id: "thrown", key: "k", labels: { tenant: "a" } });
  await job.submit("ok", { id: "dependant", after: [thrown] });
  await client.sleep(1_000);
  await thrown.retry();
  await client.sleep(1_000);
  await thrown.cancel();
  const removed = await job.submit("ok", { id: "removed", ...LATER });
  await removed.cancel();
  await removed.remove();
  await job.submitAll(["a", "b"].map((id) => ({ input: "ok", id, ...LATER })));
  await job.cancelAll();
  await client.sleep(1_000);
  const expected = ["a cancelled", "b cancelled", "dependant failed", "removed cancelled", "thrown cancelled"];
  assert.deepEqual(await endings(client), [...expected, "thrown failed", "thrown failed"]);
  const { reason, finishedAt, ...ended } = (await alerts(client)).find(({ id }) => id === "thrown");
  assert.deepEqual(ended, { type: "job", id: "thrown", state: "failed", key: "k", labels: { tenant: "a" } });
  assert.match(reason, /the secret is wrong/);
  assert.ok(finishedAt > client.store.clock.wallClock() - 10_000);
  assert.equal(await client.q.tasks.type("alert").count({ labels: { tenant: "a" } }), 3);
  await client.sleep(60_000);
  assert.deepEqual([(await alerts(client)).length, await countKeys(client, "ended/")], [7, 0]);
});

scenario("a follower has no follower, but a task with a similar ID has", async (client) => {
  const job = client.q.tasks.type("job");
  await using _jobs = startJobs(client);
  await using _alerts = client.q.tasks
    .type("alert", BOTH)
    .work(async ({ id }, task) => (id === "first" && (await job.submit("no", { id: task.id })), refuse()))
    .on("failed", () => {});
  await job.submit("no", { id: "first" });
  await client.sleep(60_000);
  assert.deepEqual(
    (await alerts(client)).map(({ type }) => type),
    ["job", "job"],
  );
});

for (const [kind, mailBoth] of Object.entries({
  children: (task, mail) => Promise.all(["a", "b"].map((to) => task.spawn(to, mail, to))),
  members: async (task, mail) => {
    const mails = task.group("mails", mail);
    await mails.add("all", () => [{ input: "a" }, { input: "b" }]);
    await mails.settled();
  },
  grandchildren: (task, _mail, relay) => task.call("relay", relay, null),
})) {
  scenario(
    `an alert's ${kind} that fail cause no further alert, even after a retry`,
    async (client) => {
      const { tasks } = client.q;
      const mail = tasks.define(kind, refuse, BOTH);
      const relay = tasks.define("relay", (_, task) => Promise.all(["a", "b"].map((to) => task.spawn(to, mail, to))));
      const alert = tasks.define("alert", async (_, task) => {
        await mailBoth(task, mail, relay);
      });
      for (const type of [mail, relay, alert]) type.start().on("failed", () => {});
      await mail.submit("first", { id: "first" });
      await client.sleep(30_000);
      const failed = await Array.fromAsync(mail.list({ state: "failed" }));
      assert.equal(failed.length, 3);
      const child = mail.handle(failed.find(({ id }) => id !== "first").id);
      await child.retry();
      await client.sleep(30_000);
      const { state, follower } = await child.status({ details: true });
      assert.deepEqual([state, follower, await endings(client)], ["failed", undefined, ["first failed"]]);
    },
    /QUORATE_WHEN_ENDED .*gets no follower "alert", because a follower of that type has led to/,
  );
}

for (const [kind, mailAndCancel] of Object.entries({
  child: async (task, mail, input) => await (await task.spawn("mail", mail, input)).cancel("too late"),
  member: async (task, mail, input) => {
    const mails = task.group("mails", mail);
    await mails.add("all", () => [{ input }]);
    await mails.cancel();
  },
})) {
  scenario(
    `an alert's ${kind} with a large input causes no further alert if it is cancelled unclaimed`,
    async (client) => {
      const { tasks } = client.q;
      const mail = tasks.define("mail", () => {}, BOTH);
      await mail.pause();
      const alert = tasks.define("alert", async (_, task) => {
        await task.sleep("collect", 1_000);
        await mailAndCancel(task, mail, "x".repeat(600_000));
      });
      for (const type of [mail, alert]) type.start();
      await (await mail.submit("first", { id: "first" })).cancel();
      await client.sleep(10_000);
      assert.deepEqual([await mail.count({ state: "cancelled" }), await endings(client)], [2, ["first cancelled"]]);
    },
  );
}

scenario(
  "an escalation gets a follower of each type once",
  async (client) => {
    const { tasks } = client.q;
    const inputs = [];
    const failing = (name, failed) => tasks.define(name, refuse, { attempts: 1, whenEnded: { failed } });
    const [ship, refund, ticket] = [failing("ship", "undo"), failing("refund", "review"), failing("ticket", "alert")];
    const following = (name, child) =>
      tasks.define(name, async (input, task) => {
        inputs.push(input);
        await task.spawn("next", child, null);
      });
    const followers = [following("undo", refund), following("review", ticket), following("alert", ship)];
    for (const type of [ship, refund, ticket, ...followers]) type.start().on("failed", () => {});
    await ship.submit(null);
    await client.sleep(60_000);
    assert.deepEqual(
      inputs.map((input) => [input.type, "followers" in input]),
      ["ship", "refund", "ticket"].map((type) => [type, false]),
    );
  },
  /"ship": a failed task gets no follower "undo"/,
);

scenario("crashes and lost responses of the workers neither lose nor repeat a follower", async (client, world) => {
  const job = client.q.tasks.type("job", BOTH);
  await job.submitAll(Array.from({ length: 300 }, () => ({ input: "ok", ...LATER })));
  await job.cancelAll();
  const alert = client.q.tasks.type("alert");
  const first = addClient(world);
  startJobs(first);
  while ((await alert.count()) === 0) await client.sleep(0.1);
  first.process.kill();
  assert.ok((await alert.count()) < 300);
  for (const each of [addClient(world), addClient(world)]) {
    startJobs(each);
    await client.sleep(500);
    each.store.faults.nextWrites("applied", "lost", "applied");
  }
  await client.sleep(60_000);
  const all = await endings(client);
  assert.deepEqual([all.length, new Set(all).size], [300, 300]);
});

scenario(
  "a follower waits for capacity in its queue, with a warning",
  async (client) => {
    const alert = client.q.tasks.type("alert", { maxLength: 1 });
    await using _jobs = startJobs(client, { attempts: 1, whenEnded: { failed: alert } });
    await client.q.tasks.type("job").submitAll([{ input: "no" }, { input: "no" }]);
    await client.sleep(40_000);
    assert.equal(await alert.count(), 1);
    await using _alerts = alert.work(() => {});
    await client.sleep(20_000);
    assert.equal(await alert.count({ state: "done" }), 2);
  },
  /QUORATE_WORKER_STALLED .*cannot submit the followers of its failed tasks to "alert".* full/,
);

scenario(
  "an ending by a worker without the option is repaired once, and an earlier one is not",
  async (client, world) => {
    const other = addClient(world);
    await using _unaware = startJobs(client, { attempts: 1 });
    const job = client.q.tasks.type("job");
    await job.submit("no", { id: "before" });
    await client.sleep(1_000);
    const aware = startJobs(other);
    await client.sleep(1_000);
    await aware.drain();
    await job.submit("no", { id: "missed" });
    await client.sleep(1_000);
    await using _next = startJobs(other);
    await client.sleep(200_000);
    assert.deepEqual(await endings(client), ["missed failed"]);
  },
  /QUORATE_WHEN_ENDED .*does not know its whenEnded .* give all workers the option/,
);

test("the notices outlast a short absence of the option, and are deleted with a warning after a long one", async () => {
  const world = new MemoryWorld();
  const [aware, client] = [addClient(world), addClient(world)];
  const worker = startJobs(aware);
  await world.advance(1_000);
  await world.runUntil(worker.drain());
  await world.runUntil((await world.runUntil(client.q.tasks.type("job").submit("ok", LATER))).cancel());
  startJobs(client, { attempts: 1 });
  await world.advance(1_100_000);
  assert.equal(await world.runUntil(countKeys(client, "ended/")), 1);
  await world.advance(200_000);
  for (const path of ["ended", "g/when-ended"]) assert.equal(await world.runUntil(countKeys(client, path)), 0);
  await expectWarning(/QUORATE_WHEN_ENDED .*1 of its ended tasks get no follower/);
});

scenario("the reason of an encrypted type stays encrypted", async (client, world) => {
  const codec = encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, 7).toString("base64") }] });
  const message = /follower "alert" would store the reasons of an encrypted type as plain text/;
  assert.throws(() => startJobs(client, { ...BOTH, codec }), { code: "INVALID_ARGUMENT", message });
  client.q.tasks.type("alert", { codec });
  await using _jobs = startJobs(client, { ...BOTH, codec });
  const job = client.q.tasks.type("job", { codec });
  const [failing, waiting] = await job.submitAll([{ input: "no" }, { input: "ok", ...LATER }]);
  // The reason of this plain task quotes the encrypted one.
  const plain = client.q.tasks.type("plain", { whenEnded: { failed: "plain-alert" } });
  await using _plain = plain.work(() => {}).on("failed", () => {});
  await plain.submit(1, { after: [failing] });
  await client.sleep(1_000);
  await addClient(world).q.tasks.type("job").handle(waiting.id).cancel();
  await client.sleep(1_000);
  assert.deepEqual(
    (await alerts(client)).map(({ reason }) => reason?.includes("the secret is wrong")),
    [true, undefined],
  );
  assert.equal(await client.q.tasks.type("plain-alert").count(), 1);
  const { kvs } = await client.store.range(rangeRequest("task/", { rangeEnd: "task0" }));
  assert.ok(!kvs.some(({ value }) => value.includes("the secret")));
});

scenario("a purge by label deletes the notices of those tasks, and a narrower one leaves them", async (client) => {
  const job = client.q.tasks.type("job", BOTH);
  await job.submitAll(["a", "b", "c"].map((id) => ({ input: "ok", id, labels: { customer: id }, ...LATER })));
  await job.cancelAll();
  await job.purge({ state: "cancelled", labels: { customer: "a" } });
  await job.purge({
    state: "cancelled",
    labels: { customer: "b" },
    finishedBefore: client.store.clock.wallClock() - 9_000,
  });
  await job.purge({ state: "failed", labels: { customer: "c" } });
  await using _worker = startJobs(client);
  await client.sleep(30_000);
  assert.deepEqual(await endings(client), ["b cancelled", "c cancelled"]);
});

scenario("removeFailed() keeps the follower of a failure, as remove() does", async (client) => {
  const labels = { customer: "a" };
  const alert = client.q.tasks.type("alert", { maxLength: 1 });
  const blocker = await alert.submit({ id: "blocker", state: "first" }, LATER);
  await using _jobs = startJobs(client, { attempts: 1, whenEnded: { failed: alert } });
  const job = client.q.tasks.type("job");
  await job.submit("no", { id: "a", labels });
  await client.sleep(1_000);
  assert.deepEqual([await job.removeFailed({ labels }), await countKeys(client, "ended/")], [1, 1]);
  await blocker.cancel();
  await client.sleep(20_000);
  assert.deepEqual(await endings(client), ["a failed", "blocker first"]);
});

scenario("erasing a customer creates no follower and leaves none, but others get theirs", async (client, world) => {
  const followed = [];
  const job = client.q.tasks.define(
    "job",
    (_, { signal }) => once(signal, "abort").then(() => client.sleep(2_000)),
    BOTH,
  );
  await using _jobs = job.start();
  await using _alerts = client.q.tasks.type("alert").work(({ id }) => void followed.push(id));
  const labels = { customer: "a" };
  await job.submit(null, { id: "running", labels });
  await job.submit(null, { id: "waiting", labels, ...LATER });
  const other = await job.submit(null, { id: "other", labels: { customer: "b" }, ...LATER });
  await client.sleep(1_000);
  const [erased] = await Promise.all([
    addClient(world).q.tasks.erase({ labels }),
    client.sleep(200).then(() => other.cancel()),
  ]);
  await client.sleep(60_000);
  assert.deepEqual([erased, followed, await client.q.tasks.count({ labels })], [2, ["other"], 0]);
  for (const path of ["ended/", "g/when-ended/"]) assert.equal(await countKeys(client, path), 0);
});

test("an erasure that times out holds back its followers for a second call", async () => {
  const world = new MemoryWorld();
  const client = addClient(world);
  const { q } = client;
  const followed = [];
  const handler = async (_, task) => {
    task.onCancel("undo", () => client.sleep(20_000));
    await task.sleep("wait", 86_400_000);
  };
  const job = q.tasks.define("job", handler, BOTH);
  job.start({ concurrency: 2 });
  q.tasks.type("alert").work(({ id }) => void followed.push(id));
  const erase = (customer) => world.runUntil(q.tasks.erase({ labels: { customer }, waitMs: 1_000 }));
  await world.runUntil(job.submitAll(["erased", "kept"].map((id) => ({ input: null, id, labels: { customer: id } }))));
  await world.advance(1_000);
  for (const customer of ["erased", "kept"]) await assert.rejects(erase(customer), { code: "TIMEOUT" });
  await world.advance(60_000);
  assert.equal(await erase("erased"), 1);
  assert.deepEqual(followed, []);
  await world.advance(600_000);
  assert.deepEqual(followed, ["kept"]);
});

scenario("a scheduled task has a follower, and a schedule refuses the options with their cause", async (client) => {
  const { schedules } = client.q;
  const hourly = { everyMs: 3_600_000, task: "job", input: "no" };
  for (const [options, message] of [
    [
      { debounce: { key: "k", windowMs: 1, collect: { maxItems: 2 } } },
      /debounce.*each occurrence is a task with its own ID/,
    ],
    [
      { unique: { key: "k", until: "finished", onConflict: "replace" } },
      /unique .* not supported in a schedule; use overlap/,
    ],
    [{ whenEnded: BOTH.whenEnded }, /whenEnded.*set it in the task type's workers/],
  ] as const)
    await assert.rejects(schedules.put("hourly", { ...hourly, ...options }), { code: "INVALID_ARGUMENT", message });
  await using _worker = startJobs(client);
  await schedules.put("hourly", hourly);
  await schedules.trigger("hourly");
  await client.sleep(1_000);
  assert.match((await endings(client)).join(), /^[^,]*hourly[^,]* failed$/);
});

scenario("a follower must be a task type of the same client, or a name", async ({ q }, world) => {
  assert.throws(() => q.tasks.type("job", { whenEnded: { failed: () => {} } }), /whenEnded.failed .* give a task type/);
  const failed = addClient(world).q.tasks.type("alert");
  assert.throws(() => q.tasks.type("job", { whenEnded: { failed } }).work(() => {}), /is from another client/);
});
