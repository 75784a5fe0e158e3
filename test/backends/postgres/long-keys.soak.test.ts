/** Tests names and IDs near PostgreSQL's limit on keys, and consumers whose writes the server keeps refusing. */
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { LIMIT, open, until, warningsWith } from "./clients.ts";

const TOO_LONG = { code: "REQUEST_TOO_LARGE", message: /limit is 2600 bytes.*use a shorter name, id or key/ };

/** Returns text that neither compresses nor needs percent-encoding. */
const random = (length: number): string => randomBytes(length).toString("base64url").slice(0, length);

/** Returns the greatest length up to 512 for which `call` succeeds, and checks that it refuses the others. */
async function longest(call: (length: number) => Promise<unknown>): Promise<number> {
  let [fits, fails] = [0, 513];
  while (fails - fits > 1) {
    const length = (fits + fails) >> 1;
    const calling = call(length);
    if (
      await calling.then(
        () => true,
        () => false,
      )
    )
      fits = length;
    else [fails] = [length, await assert.rejects(calling, TOO_LONG)];
  }
  assert.ok(fits > 0 && fits < 512, `the limit is at ${fits}`);
  return fits;
}

describe("long keys on PostgreSQL", { skip: missing(POSTGRES), concurrency: 4, timeout: 600_000 }, () => {
  let server: PostgresServer;
  before(async () => {
    server = await PostgresServer.start();
  });
  after(() => server?.stop());

  test("a call whose later keys would not fit is refused, and writes nothing", async () => {
    await using q = await open(server.connectionString);
    const [name, shorter, part] = [random(2_660), random(2_200), random(480)];
    const [queue, type] = [q.queue(shorter), q.tasks.type(random(1_800))];
    await using consumer = q.queue(name).consumer();
    await using member = q.topic(shorter).group(part).consumer();
    for (const call of [
      () => q.queue(name).send("a"),
      () => consumer.receive(LIMIT),
      () => queue.send("a", { key: part, delayMs: 1 }),
      () => queue.sendAll(["a", "b"], { key: part, delayMs: 1 }),
      () => queue.send("a", { id: part }),
      () => queue.send("a", { debounce: { key: part, windowMs: 10 } }),
      () => q.tasks.type(name).submit(1),
      () => q.tasks.type(name).work(() => 1).ended,
      () => q.tasks.type(shorter).submit(1, { id: part }),
      () => type.submit(1, { id: part, key: random(480) }),
      () => type.submitAll([{ input: 1 }, { input: 2, id: part, key: random(480) }]),
      () => q.schedules.put(part, { task: shorter, everyMs: 1_000 }),
      () => q.topic(name).publish("a"),
      () => q.topic(shorter).group(part).create(),
      () => member.receive(LIMIT),
    ]) {
      await assert.rejects(call, TOO_LONG, String(call));
    }
    await q.transaction(async (tx) => {
      await assert.rejects(tx.on(queue).send("a", { key: part, delayMs: 1 }), TOO_LONG);
      await assert.rejects(tx.on(type).submit(1, { id: part, key: random(480) }), TOO_LONG);
    });
    const names = [await q.queueNames(), await q.topicNames(), await Array.fromAsync(q.tasks.types())];
    assert.deepEqual(names, [[], [], []]);
  });

  test("messages with the longest ordering key are retried, dead-lettered and replayed", async () => {
    await using q = await open(server.connectionString);
    const queue = q.queue(random(2_200), { attempts: 2 });
    let sent = 0;
    const fits = await longest((length) => queue.send("a", { key: random(length), delayMs: 1 }).then(() => sent++));
    assert.ok(2_200 + fits >= 2_500);
    let isBroken = true;
    const processor = queue.process(async () => assert.ok(!isBroken), { retry: () => 1 });
    processor.on("failed", () => undefined);
    await until(async () => assert.equal((await queue.length()).dead, sent));
    isBroken = false;
    await queue.deadLetters.replayAll();
    await until(async () => assert.deepEqual(Object.values(await queue.length()), [0, 0, 0, 0, 0]));
  });

  test("tasks with the longest ID and limit key are admitted, retried and failed", async () => {
    await using q = await open(server.connectionString);
    const options = { attempts: 2, retry: () => 1, perKey: { concurrency: 1 } };
    const type = q.tasks.define(random(1_800), () => assert.fail("broken"), options);
    const [key, tasks] = [random(500), []];
    const fits = await longest(async (length) => tasks.push(await type.submit(1, { id: random(length), key })));
    assert.ok(2_300 + fits >= 2_500);
    type.start().on("failed", () => undefined);
    for (const task of tasks) await assert.rejects(task.result(LIMIT), { code: "TASK_FAILED", message: /broken/ });
  });

  test("a group with the longest name retries and dead-letters", async () => {
    await using q = await open(server.connectionString);
    const [topic, name] = [q.topic(random(2_200), { partitions: 1 }), random(512)];
    const fits = await longest((length) => topic.group(name.slice(0, length)).create());
    const group = topic.group(name.slice(0, fits), { attempts: 2 });
    await topic.publish("a");
    group.process(async () => assert.fail("broken"), { retry: () => 1 }).on("failed", () => undefined);
    await until(async () => assert.equal((await group.lag()).dead, 1));
  });

  test("concurrent sends with a long key that compresses keep their order", async () => {
    await using q = await open(server.connectionString);
    const [queue, values] = [q.queue("q"), Array.from({ length: 20 }, (_, at) => String(at))];
    await Promise.all(values.map((value) => queue.send(value, { key: "界".repeat(512) })));
    const received = [];
    queue.process(async ({ value }) => void received.push(value));
    await until(() => assert.deepEqual(received, values));
  });

  for (const [kind, refused, action, options] of [
    ["queue", "//c/", "fetch messages", {}],
    ["queue", "//a/", "deliver a message group", { key: "k" }],
    ["topic", "//g/g/c/", "join the group", {}],
    ["topic", "//g/g/e/", "read a partition", {}],
  ] as const) {
    test(`a ${kind} consumer that cannot ${action} warns, and continues after a repair`, async () => {
      using warnings = warningsWith("QUORATE_WORKER_STALLED");
      const name = randomUUID();
      await using q = await open(server.connectionString, { schema: name });
      await server.query(`ALTER TABLE "${name}".kv ADD CONSTRAINT refusal CHECK (position('${refused}' IN key) = 0)`);
      await (kind === "queue" ? q.queue(name).send("a", options) : q.topic(name).publish("a"));
      await using consumer = (kind === "queue" ? q.queue(name) : q.topic(name).group("g")).consumer();
      const receiving = consumer.receive(LIMIT);
      const expected = new RegExp(`${name}": the client cannot ${action}.*keeps retrying.*"refusal"`);
      await until(() => assert.equal(warnings.messages.filter((message) => expected.test(message)).length, 1));
      await server.query(`ALTER TABLE "${name}".kv DROP CONSTRAINT refusal`);
      assert.equal((await receiving)[0].value, "a");
    });
  }
});
