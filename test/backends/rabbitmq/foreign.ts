/** Queues and messages that other programs own. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { asHeaders, encodedPropertiesOf, exposeEncodedProperties } from "../../../src/backends/rabbitmq/wire.ts";
import { hasLength, nativeChannel, next, open, PASSWORD, type Setup, until, watchWarnings } from "./setup.ts";

const WORKER = { username: "worker", password: PASSWORD };

const short = (text: string): Buffer => Buffer.concat([Buffer.of(text.length), Buffer.from(text)]);
const long = (bytes: Buffer): Buffer => {
  const length = Buffer.alloc(4);
  length.writeUInt32BE(bytes.length);
  return Buffer.concat([length, bytes]);
};
const entry = (name: string, tag: string, value: Buffer): Buffer =>
  Buffer.concat([short(name), Buffer.from(tag), value]);
const textEntry = (name: string, bytes: number): Buffer => entry(name, "S", long(Buffer.alloc(bytes, "x")));

/** Publishes what amqplib cannot encode: a content type, these headers, a correlation ID and an expiration. */
async function publishEncoded(native, exchange: string, routingKey: string, entries: Buffer[]): Promise<void> {
  exposeEncodedProperties(native);
  const parts = [Buffer.of(0xa5, 0), short("text/x"), long(Buffer.concat(entries)), short("c1"), short("600000")];
  native.publish(exchange, routingKey, Buffer.from("order"), { headers: asHeaders(Buffer.concat(parts), true) });
  await native.waitForConfirms();
}

/** Takes a message of another client through a delayed retry, a dead letter and a replay. */
export async function assertCopiesUnchanged(native, client, name: string): Promise<void> {
  const entries = [
    entry("int64", "l", Buffer.from("7ffffffffffffffd", "hex")),
    entry("int32", "I", Buffer.from("00000001", "hex")),
    entry("double", "d", Buffer.from("4000000000000000", "hex")),
    entry("latin1", "S", long(Buffer.of(0xfc))),
    entry("table", "F", long(entry("float", "f", Buffer.from("3fc00000", "hex")))),
    textEntry("stack", 70_000),
  ];
  await native.assertQueue(name);
  await native.bindQueue(name, "amq.topic", `${name}.*`);
  await publishEncoded(native, "amq.topic", `${name}.paid`, entries);
  const assertOrigin = ({ exchange, routingKey, properties, headers }): void => {
    assert.deepEqual([exchange, routingKey, headers.int64], ["amq.topic", `${name}.paid`, "9223372036854775805"]);
    assert.deepEqual(properties, { contentType: "text/x", correlationId: "c1", expiration: "600000" });
  };
  const queue = client.queue(name);
  const consumer = queue.consumer();
  for (const settle of [(message) => message.retry({ delayMs: 300 }), (message) => message.reject("no")]) {
    const message = await next(consumer);
    assertOrigin(message);
    await settle(message);
  }
  await consumer.close();
  const [letter] = await Array.fromAsync(queue.deadLetters.list());
  assertOrigin(letter);
  assert.equal(letter.attempts, 2);
  await queue.deadLetters.replay(letter.messageId);
  const replayed = await until(async () => (await native.get(name)) || assert.fail());
  for (const one of entries) assert.ok(encodedPropertiesOf(replayed)?.includes(one), one.toString("latin1", 1, 7));
  assert.equal(replayed.properties.headers["quorate-routing-key"], `${name}.paid`);
}

export function foreignTests(setup: () => Setup): void {
  const url = (): string => setup().server.url;

  test("retries, dead letters and replays keep the route, the properties and the bytes of headers", async (t) => {
    await assertCopiesUnchanged(await nativeChannel(t, url()), await open(t, url()), "unchanged");
  });

  test("a message whose headers fill a frame uses its attempts once on a classic queue", async (t) => {
    const native = await nativeChannel(t, url());
    await native.assertQueue("full-frame");
    await publishEncoded(native, "", "full-frame", [textEntry("stack", 130_000)]);
    const queue = (await open(t, url())).queue("full-frame", { attempts: 4 });
    const attempts: number[] = [];
    await using _processor = queue
      .process(async ({ attempt }) => assert.fail(String(attempts.push(attempt))))
      .on("failed", () => undefined);
    await hasLength(queue, { dead: 1 });
    assert.deepEqual(attempts, [1, 2, 3, 4]);
    const [letter] = await Array.fromAsync(queue.deadLetters.list());
    assert.equal(letter.headers.stack.length, 130_000);
  });

  test("sends to a stream but refuses to consume it, with or without the configure permission", async (t) => {
    const native = await nativeChannel(t, url());
    await native.assertQueue("stream", { arguments: { "x-queue-type": "stream" } });
    const queue = (await open(t, url())).queue("stream");
    await queue.send("delayed", { delayMs: 300 });
    for (const options of [{}, WORKER, { create: false }]) {
      const queue = (await open(t, url(), options)).queue("stream");
      await queue.send("before");
      await assert.rejects(next(queue.consumer()), { code: "MISMATCH", message: /is a stream/ });
      await queue.sendAll(["after"]);
    }
    const bodies: string[] = [];
    await native.prefetch(100);
    const fromStart = { arguments: { "x-stream-offset": "first" } };
    await native.consume("stream", (message) => message && bodies.push(String(message.content)), fromStart);
    const expected = ["after", "after", "after", "before", "before", "before", "delayed"];
    await until(() => assert.deepEqual(bodies.toSorted(), expected));

    await native.deleteQueue("stream");
    await native.assertQueue("stream");
    await queue.send("to a queue");
    assert.equal((await next(queue.consumer())).value, "to a queue");
  });

  test("does not declare another program's deleted queue, and resumes when it is back", async (t) => {
    const native = await nativeChannel(t, url());
    await native.assertQueue("theirs");
    const queue = (await open(t, url())).queue("theirs");
    await queue.send("before");
    const consumer = queue.consumer();
    const held = await next(consumer);
    await native.deleteQueue("theirs");
    await until(() => assert.equal(held.held, false));
    await assert.rejects(queue.send("x"), { code: "NOT_FOUND", message: /another program/ });
    // This would fail if the queue existed as a quorum queue.
    await native.assertQueue("theirs");
    await queue.send("after");
    assert.equal((await next(consumer)).value, "after");
  });

  for (const [name, options] of Object.entries({ "never-create": { create: false }, "no-configure": WORKER })) {
    test(`${name}: retries wait, and a dead letter is kept until its queue exists`, async (t) => {
      const warned = watchWarnings(t);
      const native = await nativeChannel(t, url());
      await native.assertQueue(name);
      const queue = (await open(t, url(), options)).queue(name, { attempts: 2 });
      await assert.rejects(queue.send("x", { delayMs: 1 }), { code: /^(NOT_FOUND|PERMISSION_DENIED)$/ });
      await queue.send("poison");
      const runs: [string, number][] = [];
      const handle = async ({ value }) => {
        runs.push([value, Date.now()]);
        assert.notEqual(value, "poison");
      };
      await using _processor = queue.process(handle, { retry: () => 900 }).on("failed", () => undefined);
      await warned(new RegExp(`"${name}" keeps its dead letters.*quorate.dead.${name}`));
      assert.ok(runs[1][1] - runs[0][1] >= 900);
      await queue.send("next");
      await native.assertQueue(`quorate.dead.${name}`);
      await until(async () => assert.equal((await native.checkQueue(`quorate.dead.${name}`)).messageCount, 1));
      assert.deepEqual(
        runs.map(([value]) => value),
        ["poison", "poison", "next"],
      );
      const [letter] = await Array.fromAsync(queue.deadLetters.list());
      assert.deepEqual([letter.value, letter.attempts], ["poison", 2]);
      assert.match(letter.reason, /poison/);
    });
  }

  test("a queue with create: false uses the delay queues that another client declared", async (t) => {
    const client = await open(t, url());
    await client.queue("prepared").send("first", { delayMs: 600_000 });
    const queue = client.queue("prepared", { create: false });
    await queue.send("second", { delayMs: 300 });
    assert.equal((await next(queue.consumer())).value, "second");
    await assert.rejects(queue.send("x", { delayMs: 6_000_000 }), { code: "NOT_FOUND", message: /quorate\.delay\.13/ });
  });
}
