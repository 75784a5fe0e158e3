import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryWorld } from "../../client/connection/testing/memory-world.ts";
import type { Clock } from "../../environment.ts";
import { ReceiveBuffer, type ReceiveBufferOptions } from "./receive-buffer.ts";

interface Message {
  readonly name: string;
  held: boolean;
}

function setUp(options: Partial<ReceiveBufferOptions<Message>> = {}) {
  const world = new MemoryWorld();
  const { clock } = world.client().store;
  const buffer = new ReceiveBuffer<Message>(clock, { start: () => undefined, ...options });
  const push = (...names: string[]): void => {
    for (const name of names) buffer.push({ name, held: true });
  };
  return { world, clock, buffer, push };
}

function names(messages: readonly Message[]): string {
  return messages.map(({ name }) => name).join("");
}

test("receive returns up to max messages, oldest first, and skips those that are no longer held", async () => {
  const { buffer, push } = setUp();
  push("a");
  buffer.push({ name: "x", held: false });
  push("b", "c", "d");
  assert.equal(names(await buffer.receive({ max: 2 })), "ab");
  assert.equal(names(await buffer.receive()), "c");
  assert.equal(names(await buffer.receive({ max: 9 })), "d");
  assert.equal(buffer.poll(), undefined);
});

test("waiting receivers are served in the order in which they arrived", async () => {
  const { buffer, push } = setUp();
  const waiting = [buffer.receive(), buffer.receive(), buffer.receive()];
  push("a", "b", "c");
  assert.deepEqual((await Promise.all(waiting)).map(names), ["a", "b", "c"]);
  assert.equal(buffer.hasWaitingReceivers, false);
});

test("a receiver that times out stops waiting, and the others keep their order", async () => {
  const { world, clock, buffer, push } = setUp();
  const first = buffer.receive();
  const timed = buffer.receive({ timeoutMs: 100 });
  const last = buffer.receive();
  await assert.rejects(world.runUntil(timed), { code: "TIMEOUT" });
  assert.equal(clock.now(), 100);
  push("a", "b");
  assert.deepEqual([names(await first), names(await last)], ["a", "b"]);
});

test("with timeoutMs: 0, the first receive() waits for the initial fetch, and later calls time out immediately", async () => {
  const { world, clock, buffer, push } = setUp();
  clock.after(500, () => push("a"));
  assert.equal(names(await world.runUntil(buffer.receive({ timeoutMs: 0 }))), "a");
  await assert.rejects(world.runUntil(buffer.receive({ timeoutMs: 0 })), { code: "TIMEOUT", message: /after 0 ms/ });
});

test("a message that arrives just after a receive() call is aborted goes to the next waiting call", async () => {
  const { buffer, push } = setUp();
  const abort = new AbortController();
  const [first, second] = [buffer.receive({ signal: abort.signal }), buffer.receive()];
  abort.abort();
  push("a");
  await assert.rejects(first, { code: "ABORTED" });
  assert.equal(names(await second), "a");
});

test("receive() calls the start, onPoll, onWait and onTake callbacks in order, and calls none if its options are invalid", async () => {
  const log: string[] = [];
  const { buffer, push } = setUp({
    start: () => log.push("start"),
    onPoll: () => log.push("poll"),
    onWait: () => log.push("wait"),
    onTake: ({ name }) => log.push(`take ${name}`),
  });
  await assert.rejects(buffer.receive({ max: 0 }), { code: "INVALID_ARGUMENT", message: /max is 0/ });
  assert.equal(log.length, 0);
  const waiting = buffer.receive();
  push("a");
  await waiting;
  assert.deepEqual(log, ["start", "poll", "wait", "poll", "take a"]);
});

test("after close(), pending and later receive() calls return no messages, and buffered messages stay available to remove()", async () => {
  const { buffer, push } = setUp();
  const [batch, next] = [buffer.receive(), buffer[Symbol.asyncIterator]().next()];
  push("a");
  buffer.close();
  assert.deepEqual([await batch, (await next).done, await buffer.receive()], [[], true, []]);
  assert.ok(buffer.signal.aborted);
  assert.equal(names(buffer.remove()), "a");
});

test("after fail(), receive() still returns buffered messages, and rejects with the error when the buffer is empty", async () => {
  const { buffer, push } = setUp();
  const waiting = [buffer.receive(), buffer[Symbol.asyncIterator]().next()];
  buffer.fail(new Error("denied"));
  await Promise.all(waiting.map((receiver) => assert.rejects(receiver, /denied/)));
  push("a");
  assert.equal(names(await buffer.receive()), "a");
  assert.equal(buffer.poll(), undefined);
  buffer.close();
  await assert.rejects(buffer.receive(), /denied/);
});

test("an error passed to report() rejects only the next receive() call, even if a message is buffered", async () => {
  const { buffer, push } = setUp();
  const [first, second] = [buffer.receive(), buffer.receive()];
  push("a");
  buffer.report(new Error("lost"));
  await assert.rejects(first, /lost/);
  assert.equal(names(await second), "a");
});

test("shutDown() closes the buffer immediately, but rejects waiting receivers only after the clean-up callback has finished", async () => {
  const { buffer } = setUp();
  const waiting = assert.rejects(buffer.receive(), /denied/);
  const cleanUp = Promise.withResolvers<void>();
  const done = buffer.shutDown({ error: new Error("denied") }, () => cleanUp.promise);
  await assert.rejects(buffer.receive(), /denied/);
  assert.deepEqual([buffer.isClosed, buffer.hasWaitingReceivers], [true, true]);
  cleanUp.resolve();
  await Promise.all([done, waiting]);
});

test("remove() and removeNewest() remove only the messages that match the filter", () => {
  const { buffer, push } = setUp();
  push("a", "B", "c", "d", "E");
  const isLowerCase = ({ name }: Message): boolean => name >= "a";
  assert.equal(names(buffer.removeNewest(-1, isLowerCase)), "");
  assert.equal(names(buffer.removeNewest(2, isLowerCase)), "dc");
  assert.equal(names(buffer.remove((message) => !isLowerCase(message))), "BE");
  assert.equal(buffer.size, 1);
});

test("with keepAlive, one timer keeps the process alive while any receiver waits", async () => {
  let timers = 0;
  const after: Clock["after"] = (_ms, _run, keepsAlive) => {
    assert.equal(keepsAlive, true);
    timers += 1;
    return {
      cancel: () => {
        timers--;
      },
    };
  };
  const buffer = new ReceiveBuffer<Message>({ after } as Clock, { start: () => undefined, keepAlive: true });
  const waiting = [buffer.receive(), buffer.receive()];
  buffer.push({ name: "a", held: true });
  assert.equal(timers, 1);
  buffer.close();
  assert.equal(timers, 0);
  await Promise.all(waiting);
});
