import assert from "node:assert/strict";
import { collect, DECADES_MS, HOUR_MS, type Scenario, untilHanging, WAIT } from "./scenario.ts";

/** Large enough to be stored in several chunks, each with different content. */
const LARGE = ["a", "b", "c", "d", "e", "f", "g"].map((letter) => letter.repeat(80_000)).join("");

interface Receiver<Message> extends AsyncDisposable {
  receive(options: { max: number; timeoutMs: number }): Promise<readonly Message[]>;
}

/** Receives and acknowledges `count` messages, then closes the consumer. */
async function take<Message extends { ack(): Promise<void> }>(
  from: Receiver<Message>,
  count: number,
): Promise<Message[]> {
  await using consumer = from;
  const messages: Message[] = [];
  while (messages.length < count) {
    const [message] = await consumer.receive({ max: 1, ...WAIT });
    assert.ok(message !== undefined, `received ${messages.length} of ${count} messages`);
    await message.ack();
    messages.push(message);
  }
  return messages;
}

function labels(messages: readonly { readonly value: string }[]): string[] {
  return messages.map(({ value }) => (value === LARGE ? "large" : value.slice(0, 20)));
}

export const work: Readonly<Record<string, Scenario>> = {
  queue: {
    async write({ q, name }) {
      const queue = q.queue(name, { dedupeMs: HOUR_MS });
      await queue.send("dead");
      const consumer = queue.consumer();
      await (await consumer.receive(WAIT))[0]?.reject("no address");
      await consumer.close();
      await queue.send("plain", { id: "once", priority: 1, headers: { trace: "7" } });
      for (const value of ["keyed 1", "keyed 2"]) await queue.send(value, { key: "k" });
      await queue.send("due", { delayMs: 1 });
      await queue.send("not due", { delayMs: DECADES_MS });
      await queue.send(LARGE);
    },
    async resume({ q, name, hasLeases }) {
      const queue = q.queue(name, { dedupeMs: HOUR_MS });
      if (hasLeases) assert.equal((await queue.send("again", { id: "once" })).duplicate, true);
      const [letter] = await collect(queue.deadLetters.list());
      assert.equal(letter?.reason, "no address");
      await queue.deadLetters.replay(letter.messageId);
      await queue.send("keyed 3", { key: "k" });
      const messages = await take(queue.consumer(), 7);
      const keyed = ["keyed 1", "keyed 2", "keyed 3"];
      assert.deepEqual(labels(messages).sort(), ["dead", "due", ...keyed, "large", "plain"]);
      assert.deepEqual(labels(messages.filter(({ key }) => key === "k")), keyed);
      assert.deepEqual(messages.find(({ id }) => id === "once")?.headers, { trace: "7" });
      const { ready, grouped, delayed, dead } = await queue.length();
      assert.deepEqual({ ready, grouped, delayed, dead }, { ready: 0, grouped: 0, delayed: 1, dead: 0 });
    },
  },
  "unacknowledged-message": {
    async write({ q, name }) {
      await q.queue(name).send("held");
      await q.queue(name).consumer().receive(WAIT);
    },
    async resume({ q, name }) {
      assert.deepEqual(labels(await take(q.queue(name).consumer(), 1)), ["held"]);
    },
  },
  topic: {
    async write({ q, name }) {
      const topic = q.topic(name, { partitions: 2 });
      for (const value of ["done", "dead"]) await topic.publish(value, { key: "k" });
      const consumer = topic.group("old").consumer();
      await (await consumer.receive({ max: 1, ...WAIT }))[0]?.ack();
      await (await consumer.receive({ max: 1, ...WAIT }))[0]?.reject("no address");
      await consumer.close();
      for (const value of ["unread", LARGE]) await topic.publish(value, { key: "k" });
    },
    async resume({ q, name }) {
      const topic = q.topic(name, { partitions: 2 });
      await topic.publish("new", { key: "k" });
      const group = topic.group("old");
      assert.deepEqual(labels(await take(group.consumer(), 3)), ["unread", "large", "new"]);
      const [letter] = await collect(group.deadLetters.list());
      assert.equal(letter?.reason, "no address");
      await group.deadLetters.replay(letter.offset);
      assert.deepEqual(labels(await take(group.consumer(), 1)), ["dead"]);
      assert.deepEqual(labels(await take(topic.group("new").consumer(), 5)), [
        "done",
        "dead",
        "unread",
        "large",
        "new",
      ]);
    },
  },
  tasks: {
    async write({ q, name }) {
      const type = q.tasks.type<string, string>(name, { perKey: { concurrency: 1 } });
      await untilHanging(async (hang) => {
        type.work(async (input, context) => {
          if (input === "done") return "old result";
          await context.checkpoint("checkpoint");
          return await hang();
        });
        await (await type.submit("done", { id: "done" })).result(WAIT);
        await type.submit("running", { id: "running", key: "k" });
      });
      await type.submit("limited", { id: "limited", key: "k" });
      const waiting = await type.submit("waiting", { id: "waiting" });
      await type.submit("dependent", { id: "dependent", after: [waiting] });
      await (await type.submit("cancelled", { id: "cancelled" })).cancel();
    },
    async resume({ q, name, hasLeases }) {
      const type = q.tasks.type<string, string>(name, { perKey: { concurrency: 1 } });
      await using _worker = type.work<string>(async (input, context) => {
        const dependencies = await context.dependencies();
        return [context.state ?? input, ...dependencies.map(({ state }) => state)].join(" ");
      });
      const ids = ["running", "limited", "waiting", "dependent"];
      const results = await Promise.all(ids.map((id) => type.handle(id).result(WAIT)));
      assert.deepEqual(results, ["checkpoint", "limited", "waiting", "dependent done"]);
      if (!hasLeases) return;
      assert.equal(await type.handle("done").result(WAIT), "old result");
      assert.equal((await type.handle("cancelled").status()).state, "cancelled");
    },
  },
  "task-history": {
    async write({ q, name }) {
      const type = q.tasks.type<string, string>(name);
      const worker = type.work((input) => (input === "done" ? "old result" : Promise.reject(new Error("no disk"))));
      await (await type.submit("done", { id: "done" })).result(WAIT);
      for (const [id, input] of [
        ["failed", "small"],
        ["large", LARGE],
      ] as const) {
        await assert.rejects((await type.submit(input, { id, attempts: 1 })).result(WAIT), { code: "TASK_FAILED" });
      }
      await worker.drain();
      await type.pause();
      await type.submit("fail", { id: "once", attempts: 1 });
    },
    async resume({ q, name }) {
      const type = q.tasks.type<string, number | string>(name);
      assert.equal(await type.isPaused(), true);
      assert.partialDeepStrictEqual(await type.counts(), { waiting: 1, done: 1, failed: 2 });
      const details = (id: string): Promise<object> => type.handle(id).status({ details: true });
      assert.partialDeepStrictEqual(await details("done"), { state: "done", input: "done", result: "old result" });
      const errors = [{ attempt: 1, error: { message: "no disk" } }];
      assert.partialDeepStrictEqual(await details("failed"), { state: "failed", input: "small", errors });
      assert.equal(await type.retryFailed(), 2);
      await using _worker = type.work((input) => (input === "fail" ? Promise.reject(new Error(input)) : input.length));
      await type.resume();
      const results = await Promise.all(["failed", "large"].map((id) => type.handle(id).result(WAIT)));
      assert.deepEqual(results, [5, LARGE.length]);
      await assert.rejects(type.handle("once").result(WAIT), { code: "TASK_FAILED" });
      assert.partialDeepStrictEqual(await type.handle("once").status(), { attempts: 1 });
    },
  },
  "paused-queue": {
    async write({ q, name }) {
      await q.queue(name).pause();
      await q.queue(name).send("waiting");
    },
    async resume({ q, name }) {
      const queue = q.queue(name);
      assert.equal(await queue.isPaused(), true);
      await queue.resume();
      assert.deepEqual(labels(await take(queue.consumer(), 1)), ["waiting"]);
    },
  },
  schedules: {
    async write({ q, name }) {
      await q.schedules.put(name, { everyMs: 1_000, task: name, input: "tick" });
      await q.schedules.put(`${name}-cron`, { cron: "0 9 1 1 *", timeZone: "Europe/Berlin", task: "report" });
    },
    async resume({ q, name }) {
      const cron = (await q.schedules.list()).find((schedule) => schedule.name === `${name}-cron`);
      assert.partialDeepStrictEqual(cron, { cron: "0 9 1 1 *", timeZone: "Europe/Berlin", task: "report" });
      const fired = new AbortController();
      await using _worker = q.tasks.type(name).work((input) => fired.abort(input));
      await q.schedules.run({ signal: AbortSignal.any([fired.signal, AbortSignal.timeout(WAIT.timeoutMs)]) });
      assert.equal(fired.signal.reason, "tick");
      assert.equal(await q.schedules.delete(name), true);
    },
  },
  // Up to 0.11, a sender could hand a message to a consumer that had written an offer. This one has crashed with it.
  "queue-handoff": {
    async resume({ q, name, saved }) {
      assert.deepEqual(labels(await take(q.queue(name).consumer(), 1)), [saved]);
      assert.equal((await q.queue(name).length()).ready, 0);
    },
  },
};
