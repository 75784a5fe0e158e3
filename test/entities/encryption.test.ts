/** Follows the manual's procedures for rotating a key and for turning encryption on and off, with idle entities. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { encrypted, encryptionReport, keyUsage } from "../../src/integrations/encryption/index.ts";
import { DAY, MINUTE, setUp, writesIn } from "./world.ts";

const keyOf = (id, byte) => ({ id, secret: new Uint8Array(32).fill(byte) });
const [OLD, NEW] = [keyOf("old", 1), keyOf("new", 2)];

function setUpDeploys() {
  const base = setUp();
  const { world, run, connect } = base;
  const admin = connect().q;
  let current;
  const start = (options) => {
    const client = connect();
    const cards = client.q.entities.define("card", {
      initial: () => ({ number: "" }),
      methods: {
        set(card, number) {
          card.setAlarm("expire", { delayMs: 300 * DAY });
          return (card.state.number = number);
        },
        get: (card) => card.state.number,
        copy: (card, to) => void card.send(cards, to).set(card.state.number),
        leak: (card) => card.setAlarm("fail", { delayMs: 10 }),
      },
      alarms: {
        expire: (card) => card.delete(),
        fail(card) {
          throw new Error(`cannot charge ${card.state.number}`);
        },
      },
      ...(options && { codec: encrypted(options) }),
    });
    return { ...client, cards };
  };
  /** Replaces the application's process. */
  const deploy = async (options) => {
    await run(current?.q.close() ?? Promise.resolve());
    current = start(options);
    current.cards.start();
    await world.advance(1_000);
    return current;
  };
  /** Stores records, a wake-up, a message, and the results of a named call and of a task's call. */
  const fill = async ({ q, cards }) => {
    await run(cards.get("a", { callId: "first" }).set("4111"));
    await run(cards.get("a").copy("b"));
    const job = q.tasks.define("job", (_, task) =>
      cards
        .get("c", { callId: task })
        .set("4111")
        .then(() => null),
    );
    job.start();
    await run(job.run(null));
    await world.advance(3 * MINUTE);
  };
  const verify = async ({ cards }) => {
    assert.equal(await run(cards.get("a").set("5222")), "5222");
    assert.equal(await run(cards.get("a", { callId: "first" }).set("4111")), "4111");
    const states = await run(Array.fromAsync(cards.list(), ({ state }) => state.number));
    assert.deepEqual(states, ["5222", "4111", "4111"]);
  };
  const step = async (name) =>
    (await run(encryptionReport(admin))).steps.find(({ action, target }) => `${action}=${target}`.startsWith(name));
  const dump = async () =>
    JSON.stringify((await run(Array.fromAsync(admin.kv.range({ prefix: "" })))).map((e) => e.value));
  return { ...base, admin, start, deploy, fill, verify, step, dump };
}

test("a key can be removed after reencrypt(), although entities are idle and their alarms are a year away", async () => {
  const { run, admin, deploy, fill, verify, step } = setUpDeploys();
  await fill(await deploy({ keys: [OLD] }));
  const { cards, requests } = await deploy({ keys: [NEW, OLD] });
  requests.length = 0;
  assert.equal(await run(cards.get("a").get()), "4111");
  assert.deepEqual(writesIn(requests), []);
  const blocked = await step("remove-key=old");
  assert.deepEqual(blocked.reasons, ["values that need it (5): entity/card"]);
  assert.match(blocked.remedies.join(), /reencrypt\(\)/);

  const leaseOfResult = async () => (await run(admin.kv.get("entity/card//call/a/first"))).lease;
  const lease = await leaseOfResult();
  assert.deepEqual([await run(cards.reencrypt()), await run(cards.reencrypt())], [5, 0]);
  assert.equal(await leaseOfResult(), lease);
  assert.deepEqual((await step("remove-key=old")).reasons, []);
  assert.equal((await step("remove-key=new")).safe, false);
  await verify(await deploy({ keys: [NEW] }));
});

test("encryption can be turned on and off", async () => {
  const { run, deploy, fill, verify, step, dump } = setUpDeploys();
  const keys = [OLD];
  await fill(await deploy());
  await deploy({ keys, decryptOnly: true });
  const encrypting = await deploy({ keys, allowPlaintext: true });
  assert.deepEqual((await step("require-encryption=entity/card")).reasons, ["plain values: 5"]);
  await run(encrypting.cards.reencrypt());
  assert.deepEqual((await step("require-encryption=entity/card")).reasons, []);
  assert.doesNotMatch(await dump(), /\\"4111/);
  await verify(await deploy({ keys }));

  await deploy({ keys, allowPlaintext: true });
  const decrypting = await deploy({ keys, decryptOnly: true });
  assert.deepEqual((await step("remove-codec=entity/card")).reasons, ["encrypted values: 5"]);
  await run(decrypting.cards.reencrypt());
  assert.deepEqual((await step("remove-codec=entity/card")).reasons, []);
  await verify(await deploy());
});

test("a waiting message, or a caller without the codec, blocks the type's step", async () => {
  const { run, start, step } = setUpDeploys();
  const plain = start();
  await run(plain.cards.get("a").set("4111"));
  await run(plain.cards.get("a").copy("b"));
  await run(start({ keys: [OLD], allowPlaintext: true }).cards.reencrypt());
  const { reasons } = await step("require-encryption=entity/card");
  assert.match(reasons[0], /^clients whose keys are unknown/);
  assert.equal(reasons[1], "task/card/sends: plain values: 1");
});

test("reencrypt() loses no concurrent call", async () => {
  const { run, start } = setUpDeploys();
  await run(
    start({ keys: [OLD] })
      .cards.get("a")
      .set("4111"),
  );
  const [converting, calling] = [start({ keys: [NEW, OLD] }), start({ keys: [NEW, OLD] })];
  const txn = converting.store.txn.bind(converting.store);
  converting.store.txn = async (request, call) => {
    if (request.compare[0]?.key === "entity/card//state/a") await calling.cards.get("a").set("5222");
    return await txn(request, call);
  };
  assert.equal(await run(converting.cards.reencrypt()), 0);
  assert.deepEqual(await run(converting.cards.read("a")), { number: "5222" });
});

test("reencrypt() refuses a missing codec, a missing key, a mistyped key, and plain text that the codec refuses", async () => {
  const { run, start, refusal } = setUpDeploys();
  await run(start().cards.get("plain").set("4111"));
  await refusal(start().cards.reencrypt(), "INVALID_ARGUMENT", /encrypted\(\)/);
  await refusal(start({ keys: [OLD] }).cards.reencrypt(), "NOT_ENCRYPTED", /"plain" of "card"/);
  await run(start({ keys: [OLD, NEW], allowPlaintext: true }).cards.reencrypt());
  await refusal(start({ keys: [NEW] }).cards.reencrypt(), "ENCRYPTION_KEY_MISSING", /"plain" of "card".*"old"/);
  await refusal(start({ keys: [keyOf("new", 3), OLD] }).cards.reencrypt(), "MISMATCH", /another secret/);
});

test("the error of an alarm reaches callers, and is not stored or logged as plain text", async (t) => {
  const emitted = t.mock.method(process, "emitWarning", () => undefined).mock;
  const { world, run, deploy, dump, refusal } = setUpDeploys();
  const { cards, warnings } = await deploy({ keys: [OLD] });
  await run(cards.get("a").set("4111-1111"));
  await run(cards.get("a").leak());
  await world.advance(MINUTE);
  assert.match(await dump(), /an alarm has failed/);
  const logged = [...warnings, ...emitted.calls.map((call) => call.arguments[0])].join();
  assert.match(logged, /an alarm has failed/);
  assert.doesNotMatch((await dump()) + logged, /4111-1111/);
  await refusal(cards.get("a").get(), "ALARM_FAILED", /cannot charge 4111-1111/);
});

test("an application's own keys under entity/ are no entity type, and their ciphertexts are counted", async () => {
  const { run, admin } = setUpDeploys();
  for (const key of ["entity/1", "entity/user//state/1", "entity/user//format"]) await run(admin.kv.put(key, "own"));
  await run(admin.kv.of(encrypted({ keys: [OLD] })).put("entity/user//1", "secret"));
  assert.deepEqual(await run(keyUsage(admin)), [{ id: "old", values: 1, foundIn: ["entity/user"] }]);
  const { types, steps } = await run(encryptionReport(admin));
  assert.deepEqual(types, []);
  assert.match(steps[0].remedies.join(), /^Put your own keys again/);
});
