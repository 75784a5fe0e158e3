import assert from "node:assert/strict";
import { test } from "node:test";
import { CryptoQueue } from "./crypto-queue.ts";

type Source = readonly [address: string, user: string | null];

const floods: Record<string, (n: number) => Source> = {
  "another host, with many connections and users": (n) => [`other:${n}`, `user ${n}`],
  "the same host, for another user": (n) => [`host:${n + 2}`, "root"],
  "the same host, for unknown users": (n) => [`host:${n + 2}`, null],
  "the same host and user, on 50 connections": (n) => [`host:${(n % 50) + 2}`, "ann"],
};

for (const [name, sourceOf] of Object.entries(floods)) {
  test(`a login waits for at most two jobs while the queue is flooded with jobs from ${name}`, async () => {
    const queue = new CryptoQueue<number>(100);
    let finished = 0;
    let running = 0;
    const run = async (): Promise<number> => {
      assert.equal(++running, 1);
      await Promise.resolve();
      running -= 1;
      return finished++;
    };
    const submit = (id: string, [address, user]: Source): Promise<number> =>
      new Promise((resolve, reject) => {
        const call = { peer: { address, commonName: null }, onCancel: () => undefined };
        queue.submit(call, { id, user, run }, { resolve, reject });
      });
    const flood = (from: number): Promise<unknown> =>
      Promise.allSettled(Array.from({ length: 500 }, (_, n) => submit(`${from + n}`, sourceOf(from + n))));
    const [, position] = await Promise.all([flood(0), submit("login", ["host:1", "ann"]), flood(500)]);
    assert.ok(position <= 2, `${position} jobs ran first`);
    assert.equal(finished, 100);
  });
}

test("a job that several calls share is dropped only when all of those calls are cancelled", async () => {
  const queue = new CryptoQueue<number>(100);
  const ran: string[] = [];
  const cancels: (() => void)[] = [];
  const results = ["first", "shared", "shared", "dropped", "last"].map(
    (id) =>
      new Promise((resolve) => {
        const task = { id, user: null, run: async () => ran.push(id) };
        queue.submit({ onCancel: (cancel) => cancels.push(cancel) }, task, { resolve, reject: () => resolve(null) });
      }),
  );
  cancels[1]?.();
  cancels[3]?.();
  assert.deepEqual(await Promise.all(results), [1, null, 2, null, 3]);
  assert.deepEqual(ran, ["first", "shared", "last"]);
});
