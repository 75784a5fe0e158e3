/** Definitions that differ between processes, and records of other releases. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { defineWallets, scripted, setUp } from "./world.ts";

const OLD = () => ({ spent: 0, limits: { single: 5 } });
const NEW = () => ({ spent: 0, "a/b": 1, limits: { single: 9, total: 50 }, owner: { name: "" } });

test("added fields are filled in once, also inside objects, and reading stores nothing", async () => {
  const { run, connect } = setUp();
  const { q } = connect();
  const [old, next] = [scripted(q, { initial: OLD }), scripted(q, { initial: NEW })];
  await run(old.call(() => undefined));
  const filled = { ...NEW(), limits: { single: 5, total: 50 } };
  assert.deepEqual(await run(next.type.read("k")), filled);
  assert.deepEqual(await run(Array.fromAsync(next.type.list())), [{ key: "k", state: filled }]);
  assert.deepEqual(await run(old.type.read("k")), OLD());
  await run(next.call(() => undefined));
  assert.deepEqual(await run(old.type.read("k")), filled);
  await run(next.call(({ state }) => [delete state.limits.total, delete state.owner]));
  assert.deepEqual(await run(next.call(({ state }) => state)), { ...OLD(), "a/b": 1 });
});

test("after a rollback, a method may keep or unset a field that it does not know, but not drop it", async () => {
  const { run, connect, refusal } = setUp();
  const { q } = connect();
  const schema = z.strictObject({ spent: z.number(), limits: z.strictObject({ single: z.number() }).nullable() });
  const [old, next] = [scripted(q, { initial: OLD, schema }), scripted(q, { initial: NEW })];
  await run(next.call(() => undefined));
  const assign = (fields) => old.call((entity) => void (entity.state = { ...entity.state, ...fields }));
  await refusal(
    old.call((entity) => void (entity.state = OLD())),
    "MISMATCH",
    /drops the field a\/b.*spreading.*undefined/,
  );
  await refusal(assign({ limits: { single: 1 } }), "MISMATCH", /run\(\): it drops the field limits\.total/);
  await run(assign({ spent: 3 }));
  assert.deepEqual(await run(next.type.read("k")), { ...NEW(), spent: 3 });
  await run(assign({ owner: undefined, "a/b": undefined, limits: null }));
  await run(old.call((entity) => void (entity.state = { spent: 4, limits: null })));
  assert.deepEqual(await run(next.type.read("k")), { spent: 4, limits: null });
});

test("a record of an unknown format is refused, and can be erased", async () => {
  const { run, connect, refusal } = setUp();
  const { q } = connect();
  const wallets = defineWallets(q);
  for (const [value, code] of [
    ['{"format":2,"now":1}\n{}', "MISMATCH"],
    ['{"now":1}\n{}', "MALFORMED"],
    ["7", "MALFORMED"],
  ]) {
    await run(q.kv.put("entity/wallet//state/ada", value));
    for (const call of [() => wallets.get("ada").deposit(1), () => wallets.read("ada"), () => wallets.list().next()])
      await refusal(call(), code, /"ada" of "wallet".*format/);
    await run(wallets.erase("ada"));
  }
  assert.equal(await run(wallets.get("ada").deposit(1)), 1);
});

test("once the layout key exists, an absent record is refused, and a stored one still works", async () => {
  const { run, connect, refusal } = setUp();
  const { q, store } = connect();
  const wallets = defineWallets(q);
  await run(Promise.all([wallets.get("ada").set(1), wallets.get("moved").set(1), wallets.read("new")]));
  const watch = wallets.watch("moved");
  await run(watch.next());
  const txn = store.txn.bind(store);
  // The key appears between the read and the write of a creation.
  store.txn = async (request, call) => {
    if (request.compare.length > 0) await q.kv.put("entity/wallet//layout", "{}");
    return await txn(request, call);
  };
  await refusal(wallets.get("new").deposit(1), "MISMATCH", /several stores/);
  store.txn = txn;
  await run(q.kv.delete("entity/wallet//state/moved"));
  for (const call of [
    () => wallets.get("moved").deposit(1),
    () => wallets.get("moved").balance(),
    () => wallets.read("moved"),
    () => wallets.erase("moved"),
    () => wallets.list().next(),
    () => watch.next(),
    () => q.transaction((tx) => tx.on(wallets).get("moved").deposit(1)).catch(({ cause }) => Promise.reject(cause)),
  ])
    await refusal(call(), "MISMATCH", /several stores/);
  assert.equal(await run(wallets.get("ada").deposit(1)), 2);
});

test("an encrypted type stores no plain text, and refuses a client without the codec", async () => {
  const { run, connect, refusal } = setUp();
  const { q } = connect();
  const codec = encrypted({ keys: [{ id: "1", secret: new Uint8Array(32).fill(7) }] });
  const cards = q.entities.define("card", {
    codec,
    initial: () => ({ number: "" }),
    methods: {
      set(card, number) {
        card.setAlarm("expire", { delayMs: 1e6 }, number);
        card.send(cards, "other").set(number);
        return (card.state.number = number);
      },
      get: (card) => card.state.number,
    },
    alarms: { expire() {} },
  });
  for (let round = 0; round < 2; round++)
    assert.equal(await run(cards.get("a", { callId: "1" }).set("4111-1111")), "4111-1111");
  const all = await run(Array.fromAsync(q.kv.range({ prefix: "" })));
  assert.deepEqual(
    all.filter(({ value }) => value.includes("4111-1111")),
    [],
  );
  await run(cards.get("a").get());
  assert.equal((await run(q.kv.get("entity/card//state/a"))).version, 1);

  const plain = connect();
  const unaware = plain.q.entities.define("card", {
    initial: () => ({}),
    methods: { set: (card, to) => (card.state.to = to) },
  });
  await refusal(unaware.read("a"), "ENCRYPTION_KEY_MISSING");
  await refusal(unaware.get("new").set("4222-2222"), "ENCRYPTION_KEY_MISSING", /"new" of "card".*encrypted\(\)/);
  const inTransaction = plain.q.transaction((tx) => tx.on(unaware).get("new").set("4222-2222"));
  assert.equal((await refusal(inTransaction, "TRANSACTION_ABORTED")).cause.code, "ENCRYPTION_KEY_MISSING");
  assert.doesNotMatch(
    JSON.stringify(plain.requests, (_, each) => (typeof each === "bigint" ? 0 : each)),
    /4222-2222/,
  );
});

test("a rolling deploy that adds a field, and its rollback, lose no call and no field", async () => {
  const { run, connect } = setUp();
  const define = (initial, spend) =>
    connect().q.entities.define("card", { initial, methods: { spend: ({ state }) => void spend(state) } });
  const startOld = () => define(OLD, (state) => (state.spent += 1));
  const startNew = () => define(NEW, (state) => [(state.spent += 1), (state.limits.total -= 1)]);
  const fleet = [startOld(), startOld()];
  const spend = () => run(Promise.all([...fleet, ...fleet].map((cards) => cards.get("k").spend())));
  await spend();
  for (const start of [startNew, startOld, startNew]) {
    for (const at of fleet.keys()) {
      fleet[at] = start();
      await spend();
    }
  }
  assert.deepEqual(await run(fleet[0].read("k")), { ...NEW(), spent: 28, limits: { single: 5, total: 36 } });
});
