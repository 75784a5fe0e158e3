/** State that only 0.13 and later write: the relays of `tx.submit`, of which one has run and the others wait. */
import assert from "node:assert/strict";
import { DECADES_MS, type Scenario, WAIT } from "./scenario.ts";

const unique = { key: "booking", until: "finished", onConflict: "replace" } as const;
const debounce = { key: "user", windowMs: DECADES_MS, collect: { maxItems: 10 } };

export const relays: Scenario = {
  needsPostgres: true,
  async write({ q, name, pool }) {
    const type = q.tasks.type(name);
    const submit = async (input, options) => {
      const client = await pool.connect();
      await client.query("BEGIN");
      const relay = await q.inTransaction(client).submit(type, input, { labels: { tenant: name }, ...options });
      await client.query("COMMIT");
      client.release();
      return relay;
    };
    const worker = type.work(() => assert.fail("no task is due"));
    const first = await (await submit("first", { unique, delayMs: DECADES_MS })).result(WAIT);
    await worker.drain();
    const waiting = [
      await submit("second", { unique, delayMs: DECADES_MS }),
      await submit("last", { unique }),
      await submit([1n], { debounce }),
      await submit([2n], { debounce }),
    ];
    // This moves the rows from the inbox into the store.
    for (const relay of waiting) await relay.status();
    return JSON.stringify([first.id, ...waiting.map(({ id }) => id)]);
  },
  async resume({ q, name, saved }) {
    const [type, relayType] = [q.tasks.type(name), q.tasks.type(`${name}/tx.submit`)];
    const [first, ...waiting] = JSON.parse(saved);
    await using _worker = type.work((input) => input);
    const [second, last, digest, sameDigest] = await Promise.all(
      waiting.map(async (id) => (await relayType.handle(id).result(WAIT)).id),
    );
    assert.equal(await type.handle(last).result(WAIT), "last");
    for (const id of [first, second]) await assert.rejects(type.handle(id).result(WAIT), { code: "TASK_CANCELLED" });
    assert.equal(sameDigest, digest);
    assert.deepEqual((await type.handle(digest).status({ details: true })).input, [1n, 2n]);
    assert.equal(await relayType.count({ labels: { tenant: name } }), 5);
  },
};

/** Since 0.14: a plain replacement has passed a waiting relay, and a collected task waits for the previous one. */
export const passedRelays: Scenario = {
  needsPostgres: true,
  async write({ q, name, pool }) {
    const type = q.tasks.type(name);
    const client = await pool.connect();
    await client.query("BEGIN");
    const relay = await q.inTransaction(client).submit(type, "stale", { unique, delayMs: DECADES_MS });
    await client.query("COMMIT");
    client.release();
    const plain = await type.submit("plain", { unique, delayMs: DECADES_MS });
    await type.submit([1], { debounce });
    const digest = await type.submit([2], { debounce, key: "other" });
    return JSON.stringify([relay.id, plain.id, digest.id]);
  },
  async resume({ q, name, saved, isBackup }) {
    const type = q.tasks.type(name);
    const [relay, plain, digest] = JSON.parse(saved);
    await using _worker = type.work(() => assert.fail("no task is due"));
    const { id } = await q.tasks.type(`${name}/tx.submit`).handle(relay).result(WAIT);
    // A restore voids the mark.
    assert.equal(id === plain, !isBackup);
    const joined = await type.submit([3], { debounce: { ...debounce, windowMs: 1 }, key: "other" });
    assert.deepEqual([joined.id, await type.count({ stage: "delayed" })], [digest, 3]);
  },
};
