import assert from "node:assert/strict";
import { test } from "node:test";
import type { Connection } from "./connection.ts";
import type { Session } from "./session.ts";
import { type OwnEntry, WaitQueue } from "./wait-queue.ts";

const RECREATED_AT = 100n;

const newQueue = (): WaitQueue => WaitQueue.enter({} as Session, "/lock", "lock");

function entry(id: string, sequence: number, zxid: bigint): OwnEntry {
  return { name: `${id}-lock-${String(sequence).padStart(10, "0")}`, role: "lock", sequence, limit: null, zxid };
}

/** Returns a connection on which every request responds with the recreated parent and its children. */
function recreatedWith(children: readonly OwnEntry[], onSend?: () => void): Connection {
  const czxid = Buffer.alloc(8);
  czxid.writeBigInt64BE(RECREATED_AT);
  const send = (): Promise<unknown> => {
    onSend?.();
    return Promise.resolve({ children: children.map(({ name }) => name), stat: { czxid } });
  };
  return { protocol: { getChildren: () => null, exists: () => null }, send } as unknown as Connection;
}

test("a listing of a recreated parent drops the older znodes that were registered while it was in flight", async () => {
  const queue = newQueue();
  const [old, recent] = [entry("old", 5, 50n), entry("recent", 1, 102n)];
  await queue.list(
    recreatedWith([entry("holder", 0, 101n)], () => {
      queue.add(old);
      queue.add(recent);
    }),
  );
  assert.deepEqual([queue.isDropped(old), queue.isDropped(recent)], [true, false]);
});

test("a waiter does not wait for the session's znode in a recreated parent", () => {
  const queue = newQueue();
  const old = entry("old", 5, 50n);
  queue.add(old);
  queue.add(entry("recent", 0, 101n));
  assert.equal(queue.ownBlocker(old), undefined);
});

test("a znode of an earlier parent does not hide another client's znode with the same sequence number", async () => {
  const queue = newQueue();
  const [first, foreign, own] = [entry("first", 0, 101n), entry("foreign", 1, 102n), entry("own", 2, 103n)];
  await queue.list(recreatedWith([first]));
  queue.drop(first.name);
  queue.add(entry("old", 1, 50n));
  queue.add(own);
  assert.ok(await queue.update(recreatedWith([foreign, own]), own, []));
  assert.deepEqual(
    queue.listedBlockers(own).map(({ name }) => name),
    [foreign.name],
  );
});
