import assert from "node:assert/strict";
import { test } from "node:test";
import type { CommandResult } from "../state-machine/keyspace.ts";
import { MAX_BATCH_BYTES } from "./batch.ts";
import { ForwardDeduplicator, Proposals } from "./proposals.ts";

const command = (size = 1): Uint8Array => new Uint8Array(size);
const done: CommandResult = { type: "done", revision: 7 };
const frame = (): Uint8Array => new Uint8Array(0);

function proposals(
  maxCommands = 100,
  maxBytes = 1 << 24,
): { all: Proposals; add: (size?: number, deadline?: number) => string[] } {
  const all = new Proposals({ maxCommands, maxBytes });
  const add = (size = 1, deadline = 1_000): string[] => {
    const results: string[] = [];
    const taken = all.add(
      command(size),
      (result) => results.push(result.type === "error" ? result.error.message : result.type),
      deadline,
    );
    if (!taken) results.push("not taken");
    return results;
  };
  return { all, add };
}

test("waiting commands share a batch up to the size limit, and an oversized command gets its own batch", () => {
  const { all, add } = proposals();
  add(MAX_BATCH_BYTES / 2);
  add(MAX_BATCH_BYTES / 4);
  add(MAX_BATCH_BYTES * 2);
  add(1);
  const sizes = [];
  for (let batch = all.takeBatch(1, frame); batch !== null; batch = all.takeBatch(1, frame))
    sizes.push(batch.commands.length);
  assert.deepEqual(sizes, [2, 1, 1]);
});

test("each command receives the result at its position in the batch", () => {
  const { all, add } = proposals();
  const [first, second] = [add(), add()];
  const batch = all.takeBatch(1, frame);
  all.applied(batch?.sequence ?? 0, [done, { type: "compact", revision: 8 }]);
  assert.deepEqual([first, second], [["done"], ["compact"]]);
  assert.equal(all.count, 0);
});

test("thousands of batches from an old epoch are requeued with a single sort", () => {
  const { all, add } = proposals(20_000);
  // One sort reads `order` O(n log n) times. A sort per batch would read it O(n²) times.
  let readsLeft = 2 * 20_000 * Math.log2(20_000);
  for (let i = 0; i < 20_000; i++) {
    add();
    const pending = all.takeBatch(1, frame)?.commands[0];
    assert.ok(pending !== undefined);
    const { order } = pending;
    Object.defineProperty(pending, "order", {
      get: () => (readsLeft-- > 0 ? order : assert.fail("requeueing takes more than one sort")),
    });
  }
  all.epochApplied(2);
  assert.deepEqual(
    all.takeBatch(2, frame)?.commands.map(({ order }) => order),
    Array.from({ length: 20_000 }, (_, order) => order),
  );
});

test("batches of an old epoch are proposed again in their original order once a later epoch is applied", () => {
  const { all, add } = proposals();
  const order: string[] = [];
  for (const name of ["a", "b"]) {
    all.add(
      Uint8Array.from(name, (c) => c.charCodeAt(0)),
      () => order.push(name),
      1_000,
    );
    all.takeBatch(4, frame);
  }
  add();
  all.epochApplied(4);
  assert.equal(all.takeBatch(5, frame)?.commands.length, 1, "batches of epoch 4 may still be applied");
  all.epochApplied(5);
  const again = all.takeBatch(5, frame);
  assert.deepEqual(
    again?.commands.map((pending) => String.fromCharCode(...pending.command)),
    ["a", "b"],
  );
});

test("an applied batch is completed only once, and is not requeued when its epoch ends", () => {
  const { all, add } = proposals();
  const results = add();
  const batch = all.takeBatch(1, frame);
  all.applied(batch?.sequence ?? 0, [done]);
  all.applied(batch?.sequence ?? 0, [done]);
  all.epochApplied(2);
  assert.equal(all.hasWaiting, false);
  assert.deepEqual(results, ["done"]);
});

test("a batch never overtakes an earlier batch that could not be sent", () => {
  const { all, add } = proposals();
  for (let i = 0; i < 3; i++) {
    add();
    all.takeBatch(1, frame);
  }
  const sent: number[] = [];
  all.sendUnsent(1, 9n, (batch) => batch.sequence !== 2 && sent.push(batch.sequence) > 0);
  assert.deepEqual(sent, [1]);
  all.sendUnsent(1, 9n, (batch) => sent.push(batch.sequence) > 0);
  assert.deepEqual(sent, [1, 2, 3]);
  all.linkReplaced(8n);
  all.sendUnsent(1, 9n, (batch) => sent.push(batch.sequence) > 0);
  assert.deepEqual(sent, [1, 2, 3], "replacing the link to a different member resends no batch");
  all.linkReplaced(9n);
  all.sendUnsent(1, 9n, (batch) => sent.push(batch.sequence) > 0);
  assert.deepEqual(sent, [1, 2, 3, 1, 2, 3]);
});

test('at the deadline, a sent command times out and its late result is ignored; an unsent one fails with "no leader" if there is no leader', () => {
  const { all, add } = proposals();
  const sent = add(1, 100);
  const batch = all.takeBatch(1, frame);
  const waiting = add(1, 100);
  const later = add(1, 200);
  all.expire(100, false, 7);
  assert.deepEqual([sent, waiting, later], [["etcdserver: request timed out"], ["etcdserver: no leader"], []]);
  all.applied(batch?.sequence ?? 0, [done]);
  assert.equal(sent.length, 1);
  all.expire(200, true, 7);
  assert.deepEqual(later, ["etcdserver: request timed out"]);
  assert.equal(all.count, 0);
});

test("commands that timed out are not proposed again", () => {
  const { all, add } = proposals();
  add(1, 100);
  all.takeBatch(1, frame);
  all.expire(100, true, 7);
  all.epochApplied(2);
  assert.equal(all.hasWaiting, false);
});

test("a batch is not sent once all its commands have timed out", () => {
  const { all, add } = proposals();
  add(1, 100);
  all.takeBatch(1, frame);
  all.expire(100, true, 7);
  const sent: number[] = [];
  all.sendUnsent(1, 9n, (batch) => sent.push(batch.sequence) > 0);
  assert.deepEqual(sent, []);
});

test("the late callback receives the result of a command that is applied after it timed out", () => {
  const { all } = proposals();
  const reported: string[] = [];
  const report = ({ type }: CommandResult): void => void reported.push(type);
  for (const epoch of [1, 2]) {
    all.add(command(), report, 100, { late: report });
    const batch = all.takeBatch(epoch, frame);
    all.expire(100, true, 7);
    if (epoch === 1) all.epochApplied(2);
    all.applied(batch?.sequence ?? 0, [done]);
    all.applied(batch?.sequence ?? 0, [done]);
  }
  assert.deepEqual(
    reported,
    ["error", "error", "done"],
    "a batch that was not applied in its own epoch has no late result",
  );
  assert.equal(all.hasInFlight || all.hasWaiting, false);
});

test('a command restricted to one epoch fails with "leader changed" instead of being proposed again in the next epoch', () => {
  const { all, add } = proposals();
  const results: string[] = [];
  const done = (result: CommandResult): void => void results.push(result.type === "error" ? result.error.message : "");
  all.add(command(), done, 1_000, { onlyInEpoch: 4 });
  all.refuseOutdated(4, 7);
  all.takeBatch(4, frame);
  all.epochApplied(5);
  assert.deepEqual(results, []);
  add();
  all.refuseOutdated(5, 7);
  assert.deepEqual(results, ["etcdserver: leader changed"]);
  assert.equal(all.takeBatch(5, frame)?.commands.length, 1);
});

test("requeued commands keep their original order", () => {
  const { all } = proposals();
  for (const name of [1, 2, 3]) {
    all.add(Uint8Array.of(name), () => {}, 1_000);
    all.takeBatch(4, frame);
  }
  for (const sequence of [1, 2, 3]) all.requeue(sequence);
  assert.deepEqual(
    all.takeBatch(5, frame)?.commands.map((pending) => pending.command[0]),
    [1, 2, 3],
  );
});

test("a command is rejected if it would exceed the limit on commands or bytes", () => {
  const few = proposals(2);
  assert.deepEqual([few.add(), few.add(), few.add()], [[], [], ["not taken"]]);
  const small = proposals(100, 10);
  assert.deepEqual([small.add(6), small.add(6)], [[], ["not taken"]]);
});

test('stop() rejects waiting commands with "server stopped", and in-flight commands with "request timed out"', () => {
  const { all, add } = proposals();
  const sent = add();
  const batch = all.takeBatch(1, frame);
  const waiting = add();
  all.stop(7);
  assert.deepEqual([sent, waiting], [["etcdserver: request timed out"], ["etcdserver: server stopped"]]);
  all.applied(batch?.sequence ?? 0, [done]);
  assert.equal(sent.length, 1);
  assert.equal(all.count, 0);
});

test("stop() reports a timeout for a batch whose connection was replaced, because the batch may have arrived on the old connection", () => {
  const { all, add } = proposals();
  const sent = add();
  all.takeBatch(1, frame);
  all.sendUnsent(1, 9n, () => true);
  all.linkReplaced(9n);
  all.stop(7);
  assert.deepEqual(sent, ["etcdserver: request timed out"]);
});

test("a leader rejects a duplicate forwarded batch within an epoch, but accepts a reused sequence number from a restarted member", () => {
  const forwards = new ForwardDeduplicator();
  assert.equal(forwards.accept(3, 1n, 10, 1), true);
  assert.equal(forwards.accept(3, 1n, 10, 2), true);
  assert.equal(forwards.accept(3, 1n, 10, 1), false);
  assert.equal(forwards.accept(3, 1n, 10, 2), false);
  assert.equal(forwards.accept(3, 2n, 10, 1), true);
  assert.equal(forwards.accept(3, 1n, 11, 1), true);
  assert.equal(forwards.accept(4, 1n, 11, 1), true);
});

test("a command whose call has ended is dropped while it waits, also after a requeue, but not in flight", () => {
  const { all, add } = proposals();
  const results: string[] = [];
  const [first, second] = [{ cancelled: false }, { cancelled: false }];
  const report = (result: CommandResult) => results.push(result.type === "error" ? result.error.code : result.type);
  all.add(command(), report, 1_000, { call: first });
  all.add(command(), report, 1_000, { call: second });
  add();
  first.cancelled = true;
  assert.equal(all.dropCancelled(7), 1);
  assert.deepEqual(results, ["REQUEST_CANCELED"]);
  const batch = all.takeBatch(1, frame);
  assert.equal(batch?.commands.length, 2);
  second.cancelled = true;
  assert.equal(all.dropCancelled(7), 0);
  all.requeue(batch.sequence);
  assert.equal(all.dropCancelled(7), 1);
  assert.equal(all.count, 1);
});
