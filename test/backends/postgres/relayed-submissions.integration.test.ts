/** `tx.submit` and `tx.submitAll` with `debounce` and `unique`. */

import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { encrypted, encryptionReport } from "../../../src/integrations/encryption/index.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openSchema, until, WAIT } from "./inbox-fixture.ts";

const debounce = { key: "user", windowMs: 600_000, collect: { maxItems: 100 } };
const unique = { key: "booking", until: "finished" } as const;
const replacing = { ...unique, onConflict: "replace" } as const;
const inputOf = async (type, id) => (await type.handle(id).status({ details: true })).input;

describe("submissions with debounce or unique in a transaction", { skip: missing(POSTGRES), concurrency: 3 }, () => {
  let server;
  before(async () => (server = await PostgresServer.start()));
  after(() => server?.stop());
  const open = (t) => openSchema(t, server.connectionString);

  test("committed items are collected once, in the order of their calls, and stay encrypted", async (t) => {
    const { q, transact, pool, schema } = await open(t);
    const codec = encrypted({ keys: [{ id: "k", secret: Buffer.alloc(32, 7).toString("base64") }] });
    const validate = async (value) => (value[0] === "secret 1" && (await setTimeout(50)), { value });
    const type = q.tasks.type("digest", { codec, schema: { "~standard": { version: 1, validate } } });
    const add = (tx, item) => tx.submit(type, [item], { debounce });
    await transact((tx) => add(tx, "rolled back"), { end: "ROLLBACK" });
    const relays = await transact((tx) => Promise.all([add(tx, "secret 1"), add(tx, "secret 2")]));
    const list = [new Date(3), 4n].map((item) => ({ input: [item], debounce }));
    relays.push(...(await transact((tx) => tx.submitAll(type, list))));
    type.work(() => {});
    const outcomes = await Promise.all(relays.map((relay) => relay.result(WAIT)));
    const { id } = outcomes[0];
    assert.deepEqual(
      outcomes,
      [false, true, true, true].map((duplicate) => ({ id, duplicate })),
    );
    assert.deepEqual(await inputOf(type, id), ["secret 1", "secret 2", new Date(3), 4n]);
    const { rows } = await pool.query(`SELECT key FROM ${schema}.kv WHERE position('secret '::bytea IN value) > 0`);
    assert.deepEqual(rows, []);
  });

  test("the encryption report counts the input of a relay for its type, even an empty one", async (t) => {
    const { q, transact, untilRows } = await open(t);
    const keys = [{ id: "k", secret: Buffer.alloc(32, 7).toString("base64") }];
    const plain = q.tasks.type("plain", { codec: encrypted({ keys, decryptOnly: true }) });
    const secret = q.tasks.type("secret", { codec: encrypted({ keys }) });
    const list = [
      { input: [1], debounce },
      { input: undefined, unique: replacing },
      { input: null, unique },
    ];
    await transact(async (tx) => [await tx.submitAll(plain, list), await tx.submitAll(secret, list)]);
    const counts = async () => (await encryptionReport(q)).types.map(({ location, plain }) => `${location} ${plain}`);
    // A row that leaves the inbox during the report is counted in both places.
    assert.match((await counts()).join(), /^task\/plain [3-6],task\/secret 0$/);
    secret.work(() => {});
    await untilRows(0);
    await until(
      "the relays are done",
      async () => (await q.tasks.type("secret/tx.submit").count({ state: "done" })) === 3,
    );
    assert.deepEqual(await counts(), ["task/plain 3", "task/secret 0"]);
  });

  test("a relay that fails after its submission does not repeat it", async (t) => {
    const { q, transact } = await open(t);
    const type = q.tasks.type("digest");
    const submitWith = type.submitWith.bind(type);
    const relayed = t.mock.method(type, "submitWith", async (...args) => {
      await submitWith(...args);
      throw new Error("the worker stops here");
    });
    type.work(() => {});
    const relay = await transact((tx) => tx.submit(type, ["once"], { debounce }));
    const { id } = await relay.result(WAIT);
    assert.deepEqual(
      [await inputOf(type, id), relayed.mock.callCount(), (await relay.status()).attempts],
      [["once"], 1, 2],
    );
  });

  test("a list can mix the options, and an invalid task keeps all of it out", async (t) => {
    const { q, transact } = await open(t);
    const type = q.tasks.type("t");
    const tasks = [
      { input: 1, unique },
      { input: 2, id: "a" },
      { input: 3, unique },
      { input: 4, id: "a" },
    ];
    const later = tasks.map((task) => ({ ...task, delayMs: 600_000 }));
    const handles = await transact(async (tx) => {
      await assert.rejects(
        tx.submitAll(type, [{ input: 0 }, { input: 0, debounce }]),
        /tasks\[1\]: input is not an array/,
      );
      const large = { input: "x".repeat(1_000_000), unique };
      await assert.rejects(tx.submitAll(type, [{ input: 0 }, large]), /limit is 1000000/);
      return await tx.submitAll(type, later);
    });
    type.work(() => {});
    assert.deepEqual(
      handles.map(({ type, duplicate }) => `${type} ${duplicate}`),
      ["t/tx.submit false", "t false", "t/tx.submit false", "t true"],
    );
    const [first, second] = await Promise.all([handles[0].result(WAIT), handles[2].result(WAIT)]);
    assert.deepEqual([second, await inputOf(type, first.id)], [{ id: first.id, duplicate: true }, 1]);
    assert.equal(await type.count({ stage: "delayed" }), 2);
    assert.equal(await type.count(), 2);
  });

  test("a due task does not run while its replacement is committed but not applied", async (t) => {
    const { q, transact } = await open(t);
    const runs = [];
    const type = q.tasks.define("reminder", (input) => void runs.push(input));
    const relays = q.tasks.type("reminder/tx.submit");
    await relays.pause();
    const stale = await type.submit("stale", { unique: replacing });
    const relay = await transact((tx) => tx.submit(type, "moved", { unique: replacing }));
    type.start();
    await until("the stale task has snoozed", async () => (await stale.status()).stage === "delayed");
    await relays.resume();
    await type.handle((await relay.result(WAIT)).id).result(WAIT);
    assert.deepEqual([runs, (await stale.status()).state], [["moved"], "cancelled"]);
  });

  test("a relay waits for capacity, and the worker's schema fails the task instead of the relay", async (t) => {
    const { q, open: connect, transact } = await open(t);
    const validate = () => ({ issues: [{ message: "never valid" }] });
    const options = { maxLength: 1, schema: { "~standard": { version: 1, validate } } };
    const type = q.tasks.type("t");
    const blocker = await type.submit(0, { delayMs: 600_000 });
    (await connect()).tasks
      .type("t", options)
      .work(() => {})
      .on("failed", () => {});
    const relay = await transact((tx) => tx.submit(type, 1, { unique }));
    await until("the relay runs", async () => (await relay.status()).state === "running");
    await blocker.cancel();
    await assert.rejects(type.handle((await relay.result(WAIT)).id).result(WAIT), /never valid/);
  });
});
