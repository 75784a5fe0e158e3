/** `cancelAll` right after a `tx.submit` whose relay has not made its submission. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, WAIT } from "./inbox-fixture.ts";

const replacing = { key: "booking", until: "finished", onConflict: "replace" } as const;

describe("cancelAll and the relays of tx.submit", { skip: missing(POSTGRES), concurrency: 3 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());
  const open = (t) => openSchema(t, server.connectionString);

  test("cancelAll takes the committed submissions that have its labels", async (t) => {
    const { q, transact } = await open(t);
    const type = q.tasks.type("reminder");
    const book = (booking) =>
      transact((tx) =>
        tx.submit(type, booking, { unique: { ...replacing, key: booking }, labels: { booking }, delayMs: 600_000 }),
      );
    const relays = [await book("a"), await book("a"), await book("b")];
    assert.equal(await type.cancelAll({ state: "running" }), 0);
    assert.equal(await type.cancelAll({ key: "unique:b" }), 0);
    assert.equal(await type.cancelAll({ labels: { booking: "a" }, limit: 1 }), 1);
    assert.equal(await type.cancelAll({ labels: { booking: "a" } }), 1);
    type.work(() => {});
    const { id } = await relays[2].result(WAIT);
    for (const relay of relays.slice(0, 2)) assert.equal((await relay.status()).state, "cancelled");
    assert.deepEqual(await Array.fromAsync(type.list(), (task) => task.id), [id]);
  });

  for (const scope of ["one type", "all types"]) {
    test(`a running relay submits nothing after cancelAll of ${scope}`, async (t) => {
      const { q, transact } = await open(t);
      const type = q.tasks.type("reminder");
      const labels = { booking: "a" };
      const submitWith = type.submitWith.bind(type);
      const ended = Promise.withResolvers();
      t.mock.method(type, "submitWith", async (input, options, ...rest) => {
        const cancelled = await (scope === "one type" ? type : q.tasks).cancelAll({ labels });
        // The worker has not yet learned of the cancellation.
        const unaware = { ...options, signal: undefined, timeoutMs: 1_000 };
        return await submitWith(input, unaware, ...rest).finally(() => ended.resolve(cancelled));
      });
      type.work(() => {});
      const relay = await transact((tx) => tx.submit(type, 1, { unique: replacing, labels, delayMs: 600_000 }));
      assert.equal(await ended.promise, 1);
      await assert.rejects(relay.result(WAIT), { code: "TASK_CANCELLED" });
      assert.equal(await type.count(), 0);
    });
  }
});
