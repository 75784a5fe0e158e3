import assert from "node:assert/strict";
import { test } from "node:test";
import { leaseLost, permissionDenied } from "../client/drivers/errors.ts";
import { bytes, json, plain } from "../client/kv/codec.ts";
import { checkOptions } from "../shared/arguments/check.ts";
import { BrokerConsumer } from "./consumer.ts";
import { decodeBody, decodeHeaders, encodeBody, encodeHeaders } from "./encoding.ts";
import { BrokerMessage, type Settlement } from "./message.ts";
import { BROKER_PROCESS, BROKER_SEND } from "./option-rules.ts";

class Message extends BrokerMessage<string> {
  log: string[] = [];
  error: Error | null = null;
  readonly headers = {};
  protected readonly description = "the message";

  protected settle({ type }: Settlement): void {
    if (this.error !== null) throw this.error;
    this.log.push(`${type} ${this.value}`);
  }
}

class Consumer extends BrokerConsumer<Message> {
  readonly log: string[] = [];

  add(value: string): Message {
    const message = Object.assign(new Message(value, 1), { log: this.log });
    this.push(message);
    return message;
  }
  disconnect(): void {
    this.loseAll(leaseLost("the message", "disconnected"));
  }
  deny(): void {
    this.fail(permissionDenied("no access"));
  }
  protected start(): void {
    this.log.push("start");
  }
  protected async stop(unused: readonly Message[]): Promise<void> {
    this.log.push(`stop ${unused.map(({ value }) => value).join()}`);
  }
  protected async release(): Promise<void> {
    this.log.push("release");
  }
}

test("close() gives prefetched messages back to the broker, and frees the consumer's resources only after all received messages are settled", async () => {
  const consumer = new Consumer();
  const [a] = [consumer.add("a"), consumer.add("b"), consumer.add("c")];
  await consumer.receive({ max: 2 });
  await consumer.close();
  await a.ack();
  await assert.rejects(a.ack(), { code: "FENCED" });
  await consumer[Symbol.asyncDispose]();
  assert.deepEqual(consumer.log, ["start", "stop c", "ack a", "retry b", "release"]);
  assert.deepEqual(await consumer.receive(), []);
});

test("a message that arrives just after a receive() call is aborted goes to the next waiting call", async () => {
  const consumer = new Consumer();
  const abort = new AbortController();
  const [first, second] = [consumer.receive({ signal: abort.signal }), consumer.receive()];
  abort.abort();
  const message = consumer.add("a");
  await assert.rejects(first, { code: "ABORTED" });
  assert.deepEqual(await second, [message]);
});

test("a disconnect aborts a prefetched message and removes it from the buffer, and a consumer failure rejects waiting receivers", async () => {
  const consumer = new Consumer();
  const message = consumer.add("a");
  const { signal } = message;
  consumer.disconnect();
  assert.ok(signal.aborted);
  await assert.rejects(message.ack(), { code: "SESSION_LOST" });
  const waiting = [consumer.receive(), consumer[Symbol.asyncIterator]().next()];
  consumer.deny();
  await Promise.all(waiting.map((one) => assert.rejects(one, { code: "PERMISSION_DENIED" })));
});

test("the consumer still holds a message after ack() or reject() fails, and can call retry() on it", async () => {
  const message = new Message("a", 1);
  await assert.rejects(message.ack([{} as never]), /cannot commit operations/);
  message.error = permissionDenied("no access");
  await assert.rejects(message.reject("bad"), { code: "PERMISSION_DENIED" });
  message.error = null;
  await message.retry();
  assert.deepEqual([message.log, message.held], [["retry a"], false]);
});

test("bodies are copied and limited in size, and decoding an invalid body returns the reason", () => {
  const value = Uint8Array.of(255);
  const body = encodeBody(bytes, value, "send", 1);
  value.fill(0);
  const decoded = decodeBody(bytes, body);
  body.fill(0);
  assert.deepEqual(decoded, { value: Uint8Array.of(255) });
  assert.throws(() => encodeBody(plain, "é", "send", 1), /2 bytes, limit is 1/);
  assert.throws(() => encodeBody(plain, {} as never, "send", 1), /json\(\)/);
  assert.deepEqual(decodeBody(plain, null), { value: "" });
  assert.ok("reason" in decodeBody(json(), body));
});

test("header values are converted to strings when they are encoded and decoded", () => {
  assert.deepEqual(encodeHeaders({ a: "x", b: 1, c: [true], d: undefined }), { a: "x", b: "1", c: "[true]" });
  const headers = decodeHeaders(
    [
      [Buffer.from("__proto__"), Buffer.from("é")],
      ["n", 1n],
      ["own", ""],
    ],
    (name) => name === "own",
  );
  assert.equal(JSON.stringify(headers), '{"__proto__":"é","n":"1"}');
});

test("options that only the built-in queue supports are rejected for a broker, with an error that suggests an alternative", () => {
  assert.throws(() => checkOptions<object>("send", { key: "k" }, BROKER_SEND), /use a topic/);
  assert.throws(() => checkOptions<object>("process", { visibilityMs: 1 }, BROKER_PROCESS), /built-in store/);
});
