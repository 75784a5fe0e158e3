/** Tests `relay` under faults, on the simulated clock. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ProgressMonitor } from "../../src/client/connection/progress-monitor.ts";
import { MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { permissionDenied, unavailable } from "../../src/client/drivers/errors.ts";
import { bytes, json } from "../../src/client/kv/codec.ts";
import { outcomeUnknown } from "../../src/client/session/errors.ts";
import { GrpcStatus, QuorateError } from "../../src/errors.ts";
import { invalidArgument } from "../../src/shared/arguments/check.ts";
import { STORE_QUEUE } from "../../src/work/api/capabilities.ts";
import type { MessageCapabilities } from "../../src/work/api/interfaces.ts";
import { type RelayTarget, relay } from "../../src/work/forwarding/relay.ts";
import type { SendOptions } from "../../src/work/queue/store/send-options.ts";
import { addClient } from "../jobs/program.ts";

const EMPTY = { ready: 0, grouped: 0, delayed: 0, held: 0, dead: 0 };
const untilEmpty = true;
const numbers = (length: number): string[] => Array.from({ length }, (_, n) => String(n));

/** A target that records a message unless `accept` throws. */
function recorder(
  accept: (value: string, options: SendOptions) => unknown = () => undefined,
  capabilities: Partial<MessageCapabilities> = {},
) {
  const sent: (SendOptions & { value: string })[] = [];
  const send = async (body: Uint8Array, options: SendOptions): Promise<void> => {
    const value = Buffer.from(body).toString();
    await accept(value, options);
    sent.push({ ...options, value });
  };
  const target = { name: "to", capabilities: { ...STORE_QUEUE, ...capabilities }, raw: () => ({ send }) };
  return { sent, target: target as unknown as RelayTarget };
}

test("bodies, headers, keys and priorities are relayed unchanged whatever the codecs, and a deduplication ID becomes a header", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const from = q.queue("from", { codec: bytes });
  const bodies = [new Uint8Array(), Uint8Array.of(255, 0), new Uint8Array(70_000).fill(200)] as const;
  await world.runUntil(from.send(bodies[0], { priority: 1 }));
  await world.runUntil(from.send(bodies[1], { key: "ключ", headers: { a: "é" } }));
  await world.runUntil(from.send(bodies[2], { id: "7" }));
  const run = relay(q.queue("from", { codec: json() }), q.queue("to", { codec: json<number>() }), { untilEmpty });
  await world.runUntil(run.ended);
  assert.deepEqual([run.moved, run.rejected, await world.runUntil(from.length())], [3, 0, EMPTY]);
  const seen: unknown[] = [];
  q.queue("to")
    .raw()
    .process(async ({ value, key, headers, priority }) => {
      seen[bodies.findIndex(({ length }) => length === value.length)] = [value, key, headers, priority];
    });
  await world.advance(5_000);
  assert.deepEqual(seen, [
    [bodies[0], null, {}, 1],
    [bodies[1], "ключ", { a: "é" }, 5],
    [bodies[2], null, { "relay-id": "7" }, 5],
  ]);
});

test("keys and priorities become headers on a target that does not support them", async () => {
  const world = new MemoryWorld();
  const from = addClient(world).q.queue("from");
  await world.runUntil(Promise.all([from.send("a", { key: "k" }), from.send("b", { priority: 0 })]));
  const { sent, target } = recorder(undefined, { keyOrder: false, priorities: false });
  await world.runUntil(relay(from, target, { untilEmpty }).ended);
  assert.deepEqual(
    Object.fromEntries(sent.map(({ value, headers, key, priority }) => [value, [headers, key ?? priority]])),
    {
      a: [{ "relay-key": "k" }, undefined],
      b: [{ "relay-priority": "0" }, undefined],
    },
  );
});

for (const kind of ["queue", "topic"] as const) {
  const open = (world: MemoryWorld) => {
    const program = addClient(world);
    const [queue, topic] = [program.q.queue("from", { attempts: 1 }), program.q.topic("from")];
    const fill = (values: readonly string[], options?: { key: string }): Promise<unknown> =>
      world.runUntil<unknown>(kind === "queue" ? queue.sendAll(values, options) : topic.publishAll(values, options));
    return { ...program, fill, from: kind === "queue" ? queue : topic.group("g", { attempts: 1 }) };
  };

  test(`${kind}: every message is relayed, in order per key, despite relay crashes, lost responses and a flaky target`, async () => {
    for (let seed = 1; seed <= 4; seed++) {
      const world = new MemoryWorld(seed);
      const { fill, from, sleep, q } = open(world);
      for (const key of "abc") await fill(numbers(20), { key });
      await fill(numbers(20));
      const { sent, target } = recorder(async (value, options) => {
        await sleep(q.store.random.uint32() % 50);
        const fault = q.store.random.uint32() % 6;
        if (fault === 0) throw unavailable("down");
        if (fault > 1) return;
        sent.push({ ...options, value });
        throw outcomeUnknown("the message", unavailable("down"));
      });
      for (let crashes = 0; crashes < 3; crashes++) {
        const doomed = open(world);
        relay(doomed.from, target).ended.catch(() => undefined);
        await world.advance(40 * seed);
        doomed.store.faults.nextWrites("applied", "lost");
        await world.advance(100);
        doomed.process.kill();
        await world.advance(20_000);
      }
      assert.ok(sent.length > 0);
      const last = relay(from, target, { untilEmpty });
      await world.runUntil(last.ended);
      assert.ok(last.moved > 0);
      const firstCopies = (key?: string) => new Set(sent.filter((one) => one.key === key).map(({ value }) => value));
      for (const key of "abc") assert.deepEqual([...firstCopies(key)], numbers(20));
      assert.deepEqual(firstCopies(), new Set(numbers(20)));
    }
  });

  test(`${kind}: during a target outage, the relay holds at most \`prefetch\` messages and does not use up their delivery attempts`, async () => {
    const world = new MemoryWorld();
    const { fill, from } = open(world);
    await fill(numbers(30));
    const tried = new Set<string>();
    const { target } = recorder((value) => {
      tried.add(value);
      return tried.size === 1 ? new Promise(() => undefined) : Promise.reject(unavailable("down"));
    });
    let retries = 0;
    const run = relay(from, target, { prefetch: 8, untilEmpty, onRetry: () => retries++ });
    await world.advance(60_000);
    await world.runUntil(run.drain());
    assert.deepEqual([tried.size, run.moved, retries > 50], [8, 0, true]);
    const attempts: number[] = [];
    from.process(async ({ attempt }) => attempts.push(attempt));
    await world.advance(10_000);
    assert.deepEqual(attempts, Array(30).fill(1));
  });

  test(`${kind}: the relay continues after losing its session`, async () => {
    const world = new MemoryWorld();
    const { fill, from, store, sleep } = open(world);
    await fill(numbers(5), { key: "k" });
    const { sent, target } = recorder(() => sleep(1_000));
    const run = relay(from, target, { untilEmpty });
    await world.advance(1_500);
    store.faults.refuse(40_000);
    await world.runUntil(run.ended);
    assert.deepEqual([...new Set(sent.map(({ value }) => value))], numbers(5));
  });

  test(`${kind}: a message that the target refuses becomes a dead letter that can be replayed and relayed`, async () => {
    const world = new MemoryWorld();
    const { fill, from } = open(world);
    await fill(["a", "large", "b"], { key: "k" });
    const strict = recorder((value) => value === "large" && Promise.reject(invalidArgument("too large")));
    const run = relay(from, strict.target, { untilEmpty });
    await world.runUntil(run.ended);
    assert.deepEqual([run.moved, run.rejected], [2, 1]);
    const { value: letter } = await world.runUntil((async () => await from.deadLetters.list().next())());
    assert.ok(letter);
    assert.match(letter.reason, /too large/);
    await world.runUntil(from.deadLetters.replay("messageId" in letter ? letter.messageId : letter.offset));
    const { sent, target } = recorder();
    await world.runUntil(relay(from, target, { untilEmpty }).ended);
    assert.deepEqual(
      sent.map(({ value }) => value),
      ["large"],
    );
  });

  test(`${kind}: a permanent error from the target stops the relay and leaves the messages in the source`, async () => {
    const world = new MemoryWorld();
    const { fill, from } = open(world);
    await fill(numbers(5));
    const denied = recorder(() => Promise.reject(permissionDenied("no access")));
    await world.runUntil(assert.rejects(relay(from, denied.target).ended, { code: "PERMISSION_DENIED" }));
    const stop = new AbortController();
    const run = relay(from, recorder().target, { signal: stop.signal });
    await world.advance(10_000);
    await fill(["later"]);
    await world.advance(10_000);
    stop.abort();
    await world.runUntil(run.ended);
    assert.equal(run.moved, 6);
  });
}

test("a relay that has moved a message outlasts the target's refusals, and reports a stall and the recovery", async (t) => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  Object.assign(q.store, { progress: new ProgressMonitor(q.store.clock, "the source") });
  const emit = t.mock.method(process, "emitWarning", () => undefined);
  let refusal: Error | null = null;
  const { sent, target } = recorder(() => refusal && Promise.reject(refusal));
  const run = relay(q.queue("from"), target);
  const full = new QuorateError("QUEUE_FULL", GrpcStatus.resourceExhausted, "it is full", { retryable: true });
  for (refusal of [null, permissionDenied("no access"), full]) {
    await world.runUntil(q.queue("from").send("a"));
    await world.advance(60_000);
    refusal = null;
    await world.advance(10_000);
  }
  assert.equal(sent.length, 3);
  assert.deepEqual(
    emit.mock.calls.map(({ arguments: [text] }) => String(text).replace(/^the source: | after .*/g, "")),
    ["no access", "it is full"].flatMap((cause) => [
      `no progress for 10 s on the relay to "to" on quorate: ${cause}`,
      "recovered",
    ]),
  );
  await world.runUntil(run.drain());
});

test("a relay warns while it waits for capacity, but not about an outage that the target's client reports", async (t) => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  Object.assign(q.store, { progress: new ProgressMonitor(q.store.clock, "the source") });
  const emit = t.mock.method(process, "emitWarning", () => undefined);
  const warnings = (): string => emit.mock.calls.map(({ arguments: [text] }) => text).join("\n");
  await world.runUntil(q.queue("from").sendAll(["a", "b"]));
  const run = relay(q.queue("from"), q.queue("to", { maxLength: 1 }));
  const targetClient = new ProgressMonitor(q.store.clock, "the target");
  targetClient.failed("sending", unavailable("it is down"));
  await world.advance(100_000);
  assert.match(warnings(), /^the target: no progress.*\n.*queue "to" has no consumer.*$/);
  targetClient.close();
  await world.advance(20_000);
  assert.match(warnings(), /\nthe source: no progress.*check whether it is full$/);
  q.queue("to", { maxLength: 1 }).process(async () => undefined);
  await world.advance(10_000);
  assert.match(warnings(), /full\nthe source: recovered after \d+ s$/);
  await world.runUntil(run.drain());
});

test("delayed messages are relayed immediately with their remaining delay, and the source ends up empty", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  const from = q.queue("from");
  const values = [...numbers(100), "x".repeat(70_000)];
  await world.runUntil(from.sendAll(values, { delayMs: 3_600_000 }));
  await world.advance(60_000);
  const { sent, target } = recorder();
  await world.runUntil(relay(from, target, { untilEmpty }).ended);
  assert.deepEqual(sent.map(({ value }) => value).sort(), values.sort());
  for (const { delayMs = 0 } of sent) assert.ok(delayMs > 3_539_000 && delayMs <= 3_540_000, `${delayMs}`);
  assert.deepEqual(await world.runUntil(from.length()), EMPTY);
  assert.equal(await world.runUntil(q.kv.count({ prefix: "queue/from//b/" })), 0);
});

test("a delayed message waits in the source if the target does not support or refuses the delay", async () => {
  for (const delays of [false, true]) {
    const world = new MemoryWorld();
    const from = addClient(world).q.queue("from");
    await world.runUntil(from.send("a", { delayMs: 30_000 }));
    const { target } = recorder((_, { delayMs }) => delayMs && Promise.reject(invalidArgument("too long")), { delays });
    const run = relay(from, target, { untilEmpty });
    await world.advance(29_000);
    assert.equal(run.moved, 0);
    await world.runUntil(run.ended);
    assert.deepEqual([run.moved, run.rejected], [1, 0]);
  }
});

test("relays from one topic to two targets each copy every message, and a later run copies only the new messages", async () => {
  const world = new MemoryWorld();
  const { q } = addClient(world);
  for (const total of [10, 20]) {
    await world.runUntil(q.topic("from").publishAll(numbers(10)));
    for (const name of ["a", "b"]) {
      await world.runUntil(relay(q.topic("from"), q.topic(name), { untilEmpty }).ended);
      assert.equal((await world.runUntil(q.topic(name).group("g").lag())).messages, total);
    }
  }
});

test("invalid arguments are rejected", () => {
  const { q } = addClient(new MemoryWorld());
  const refused = (call: () => unknown, message: RegExp): void =>
    assert.throws(call, { code: "INVALID_ARGUMENT", message });
  refused(() => relay(q.queue("a"), q.queue("a")), /both the source and the target/);
  refused(() => relay(q.topic("a").group("g"), q.topic("a")), /both the source and the target/);
  refused(() => relay("a" as never, q.queue("b")), /from is "a"/);
  refused(() => relay(q.queue("a"), q.topic("b").group("g") as never), /give a queue or topic/);
  refused(() => relay(q.queue("a"), q.queue("b"), { prefetch: 0 }), /prefetch is 0/);
});
