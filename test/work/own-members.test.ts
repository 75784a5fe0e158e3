/** Applications attach their own properties to what a handler receives, under names that later releases may use. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Message as KafkaMessage } from "../../src/client/backends/kafka/message.ts";
import { RabbitMessage } from "../../src/client/backends/rabbitmq/message.ts";
import { Attempt } from "../../src/client/work/tasks/worker/attempt.ts";
import { addClient } from "./program.ts";
import { never, setUpHandler } from "./steps/handler-fixture.ts";

function membersOf(object) {
  if (object === Object.prototype) return [];
  const own = Object.getOwnPropertyNames(object).filter((name) => name !== "constructor");
  return [...own, ...membersOf(Object.getPrototypeOf(object))];
}

const assign = (object, name, value) => Object.assign(object, { [name]: value });
const define = (object, name, value) => Object.defineProperty(object, name, { value });

for (const attach of [assign, define]) {
  test(`a workflow may ${attach.name} any member of its context`, async () => {
    const result = await setUpHandler().resultOf(async (_, task) => {
      const { step, sleep } = task;
      const names = [...membersOf(task), ...membersOf(Attempt.prototype), "effectList", "isOutOfTime"];
      for (const name of names) attach(task, name, "own");
      const isAborted = await step("a", ({ signal }) => signal.aborted);
      await sleep("s", 5_000);
      return [isAborted, names.filter((name) => task[name] !== "own")];
    });
    assert.deepEqual(result, [false, []]);
  });
}

test("a context works through a proxy or as a prototype, and a spread hides no member of the application", async () => {
  const result = await setUpHandler().resultOf(async (_, task) => {
    const copy = { log: "own", step: "own", ...task };
    await copy.checkpoint(1);
    const derived = assign(Object.create(task), "log", "own");
    await new Proxy(task, {}).sleep("s", 100);
    return [copy.log, copy.step, derived.log, typeof task.log, await derived.step("a", () => derived.state)];
  });
  assert.deepEqual(result, ["own", "own", "own", "function", 1]);
});

test("a batch handler may proxy its tasks, and assign any member", async () => {
  const { q, run } = setUpHandler();
  const type = q.tasks.type("batch");
  type.workBatch(
    (tasks) =>
      tasks.map((task) => {
        const { aborted } = new Proxy(task, {}).signal;
        return [aborted, membersOf(task).filter((name) => assign(task, name, "own")[name] !== "own")];
      }),
    { size: 1 },
  );
  assert.deepEqual(await run((await run(type.submit(null))).result()), [false, []]);
});

/** The members that messages had when they were first released. Do not add to this list. */
const ORIGINAL =
  `value attempt token id key headers sentAt fence signal held condition extend onLost write ack retry retryWith
  reject unused offset partition publishedAt tombstone delivered settle lose`.split(/\s+/);

function assignAdded(message, value) {
  for (const name of membersOf(message)) {
    if (!ORIGINAL.includes(name)) assert.equal(assign(message, name, value)[name], value);
  }
}

const SOURCES = {
  queue: (q) => [q.queue("jobs", { attempts: 2 }), () => q.queue("jobs").send("a")],
  topic: (q) => [q.topic("jobs").group("g", { attempts: 2 }), () => q.topic("jobs").publish("a")],
};

for (const [kind, open] of Object.entries(SOURCES)) {
  for (const value of [true, false]) {
    test(`a closing client ignores the members of a ${kind} message that a handler has set to ${value}`, async () => {
      const { q, run, world } = setUpHandler();
      const [source, send] = open(q);
      const [attempts, failedIds] = [[], []];
      const processor = source.process(
        async (message) => {
          assignAdded(message, value);
          attempts.push(message.attempt);
          await (message.attempt === 1 ? assert.fail("first") : never());
        },
        { retry: { baseMs: 1 } },
      );
      processor.on("failed", ({ id }) => failedIds.push(typeof id));
      await world.advance(1_000);
      await run(send());
      await world.advance(1_000);
      await run(q.close());
      open(addClient(world).q)[0].process(async () => attempts.push("repeated"));
      await world.advance(5_000);
      assert.deepEqual(
        [attempts, failedIds],
        [
          [1, 2],
          ["string", "string"],
        ],
      );
    });
  }
}

test("a broker's message is settled once, whatever members a handler has assigned", async () => {
  let acks = 0;
  const ack = () => void acks++;
  const raw = { fields: {}, properties: { messageId: "m1", headers: {} } };
  const taken = {
    entry: { attempts: 1 },
    assignment: { isValid: true },
    original: { partition: 0, record: { offset: 1 } },
  };
  for (const message of [
    new RabbitMessage({ raw, subscription: { isOpen: true, ack } }, 1),
    new KafkaMessage(1, taken, ack),
  ]) {
    assignAdded(message, "own");
    await message.ack();
    await assert.rejects(message.ack(), ({ message: text }) =>
      text.includes(`the message ${message.token ?? message.offset}`),
    );
  }
  assert.equal(acks, 2);
});
