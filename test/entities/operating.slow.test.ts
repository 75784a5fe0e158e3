/** An operator's views of entities, and their incidents, for a client without their definitions, classes or keys. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { structured } from "../../src/client/codec/index.ts";
import { getEntity, listEntities, listEntityTypes } from "../../src/dashboard/server/routes/entities.ts";
import { getOverview } from "../../src/dashboard/server/routes/overview.ts";
import { readMessages } from "../../src/entities/operations.ts";
import { encrypted } from "../../src/integrations/encryption/index.ts";
import { countKeysRead } from "../jobs/program.ts";
import { defineShop } from "./operated.ts";
import { HOUR, MINUTE, setUp } from "./world.ts";

process.removeAllListeners("warning");
const keys = encrypted({ keys: [{ id: "k1", secret: new Uint8Array(32).fill(7) }] });

function scenario(title, body, options = {}) {
  test(title, async (t) => {
    const { world, connect } = setUp();
    const [{ q, store }, viewer] = [connect(options), connect()];
    viewer.store.clusterStatus = async () => ({
      leader: "a",
      members: [{ id: "a", error: null, status: { errors: [] } }],
    });
    const context = { q: viewer.q, call: { signal: new AbortController().signal, timeoutMs: 10_000 } };
    const sleep = (ms) => new Promise((resolve) => store.clock.after(ms, resolve));
    const report = async () =>
      (await getOverview.run({ attention: true }, context)).flatMap(({ findings, notes, unknown }) => [
        ...[...findings, ...notes].map(({ subject, kind, count, params, cause }) =>
          [subject, kind, count, params.key, cause].filter(Boolean).join("|"),
        ),
        ...(unknown === null ? [] : [unknown]),
      ]);
    let hasEnded = false;
    const running = body({ t, q, context, sleep, report }).finally(() => (hasEnded = true));
    await Promise.all([running, world.timeline.run(6 * HOUR, () => hasEnded)]);
  });
}

scenario("overdue alarms and messages are incidents of their entity type alone", async ({ q, sleep, report }) => {
  const { lots, wallets, faults } = defineShop(q);
  faults.closeThrows = false;
  await lots.get("7").arm(1_000);
  await lots.get("8").bill("ada", 0);
  await q.tasks.type("fire/alarms").submit({ key: "a", at: 1 });
  await q.tasks.type("mail/sends").submit("hello", { key: "ada" });
  await sleep(50_000);
  assert.deepEqual(await report(), []);
  await sleep(20_000);
  const own = ["fire/alarms", "mail/sends"].map((type) => `Task type ${type}|noWorker|1|no worker is running`);
  assert.deepEqual(await report(), [
    ...own,
    "Entity type lot|overdueAlarm|1|7|no process has called start()",
    "Entity type wallet|overdueMessage|1|no process has called start()",
  ]);
  await using _lots = lots.start();
  await using _wallets = wallets.start();
  await sleep(5_000);
  assert.deepEqual(await report(), own);
});

scenario("a wake-up that is delayed, early or left over is no incident", async ({ q, sleep, report }) => {
  const { lots } = defineShop(q);
  const now = q.store.clock.wallClock();
  const dueInMs = 4 * HOUR - (now % HOUR) + 30 * MINUTE;
  await lots.get("distant").arm(dueInMs);
  await lots.get("cleared").arm(1_000);
  await lots.get("cleared").disarm();
  await sleep(dueInMs - 10 * MINUTE);
  assert.deepEqual(await report(), []);
  await sleep(12 * MINUTE);
  assert.deepEqual(await report(), ["Entity type lot|overdueAlarm|1|distant|no process has called start()"]);
});

scenario("a failing alarm is found among many others without a scan", async ({ q, context, sleep, report }) => {
  const { lots, faults } = defineShop(q);
  await Promise.all(Array.from({ length: 150 }, (_, at) => lots.get(`${at}`).arm(HOUR)));
  await lots.get("bad").arm(1_000);
  await lots.get("erased").arm(1_000);
  await using _worker = lots.start();
  await sleep(10 * MINUTE);
  await lots.erase("erased");
  const read = countKeysRead(context.q.store);
  const [only, ...others] = await report();
  assert.match(only, /^Entity type lot\|failingAlarm\|1\|bad\|.*"close", which failed with Error: <i>no<\/i> winner$/);
  assert.deepEqual(others, []);
  assert.ok(read.keys < 100, `${read.keys} keys`);
  faults.closeThrows = false;
  await sleep(6 * MINUTE);
  assert.deepEqual(await report(), []);
});

scenario("failed and undeliverable messages are incidents, and both entities show them", async (given) => {
  const { q, context, sleep, report } = given;
  const { lots, wallets } = defineShop(q);
  await lots.get("7").bill("ada", 40);
  const worker = wallets.start();
  await sleep(1_000);
  await worker.drain();
  await using _old = q.entities.define("wallet", { initial: () => ({}), methods: {} }).start();
  await lots.get("7").bill("bob", 1);
  await lots.get("7").bill("bob", 2);
  await sleep(2 * MINUTE);
  const [failing, failed, ...others] = await report();
  assert.match(failing, /^Entity type wallet\|failingMessage\|1\|bob\|.*lacks the method/);
  assert.match(failed, /^Entity type wallet\|failedMessage\|1\|.*insufficient/);
  assert.deepEqual(others, []);
  const shown = async (type, key) => {
    const { messages, omitted } = await readMessages(type, key, context, 100);
    return [...messages.map(({ to, args, state }) => `${to.key} ${String(args)} ${state}`), ...omitted];
  };
  assert.deepEqual(await shown("lot", "7"), ["ada 40 failed", "bob 1 pending", "bob 2 pending"]);
  assert.deepEqual(await shown("wallet", "ada"), ["ada 40 failed"]);
  assert.deepEqual(await shown("wallet", "7"), []);
});

scenario("the search for messages says where it has stopped", async ({ q, context }) => {
  const { lots } = defineShop(q);
  await Promise.all(Array.from({ length: 101 }, () => lots.get("7").bill("ada", 0)));
  const { messages, omitted } = await readMessages("wallet", "ada", context, 100);
  assert.deepEqual([messages.length, omitted], [100, ["the messages to wallet beyond the first 100 that are blocked"]]);
});

scenario("an encrypted type shows no value without its key", async ({ q, context, sleep, report }) => {
  const { lots } = defineShop(q, { codec: keys });
  await lots.get("7").note("secret");
  await lots.get("7").bill("ada", 1);
  await lots.get("7").arm(1);
  await using _worker = lots.start();
  await sleep(2 * MINUTE);
  const name = { type: "lot", key: "7" };
  assert.deepEqual(await report(), [
    'Entity type lot|failingAlarm|1|7|QuorateError: entity "7" of "lot": its wake-up: an alarm has failed, and its error is encrypted: quorate entity get shows it',
    "Entity type wallet|overdueMessage|1|no process has called start()",
  ]);
  const { state, unreadable, alarms } = await getEntity.run(name, context);
  assert.deepEqual([state, unreadable, alarms], [null, 'encrypted with the key "k1"', []]);
  assert.match((await readMessages("lot", "7", context, 100)).omitted.join(), /to wallet that are encrypted/);

  const shown = await getEntity.run(name, { ...context, keys });
  assert.deepEqual(
    [JSON.parse(shown.state.text), shown.alarms[0].failure],
    [{ note: "secret" }, "Error: <i>no</i> winner"],
  );
  assert.equal((await readMessages("lot", "7", { ...context, keys }, 100)).messages.length, 1);
});

class Money {
  cents = 5;
}

scenario(
  "values are shown without their classes and codec, and whole",
  async ({ q, context }) => {
    const note = { money: new Money(), big: 2n ** 70n, at: new Date(0), long: "é".repeat(50_000) };
    const expected = { ...note, money: { cents: 5 }, big: `${note.big}`, at: note.at.toJSON() };
    for (const [key, options] of Object.entries({ plain: {}, structured: { codec: structured() } })) {
      await defineShop(q, options).lots.get(key).note(note);
      const { state } = await getEntity.run({ type: "lot", key }, context);
      assert.deepEqual([JSON.parse(state.text), state.truncated], [{ note: expected }, false]);
    }
    const { rows } = await listEntities.run({ type: "lot" }, context);
    assert.ok(rows.every(({ preview }) => preview.endsWith("é…")));
  },
  { classes: { Money: { class: Money, fromJSON: () => new Money() } } },
);

scenario("a list has pages, a search by key, and survives a damaged record", async ({ q, context }) => {
  const { wallets } = defineShop(q);
  const names = Array.from({ length: 60 }, (_, at) => `é/${100 + at}`);
  await Promise.all([...names, "other"].map((key) => wallets.get(key).deposit(1)));
  await q.kv.put("entity/wallet//state/%C3%A9%2F100", "damaged");
  await q.kv.put("entity/wallet//state/%C3%A9%2F1/%", "not an entity's key");
  const first = await listEntities.run({ type: "wallet", prefix: "é/" }, context);
  const last = await listEntities.run({ type: "wallet", prefix: "é/", cursor: first.next }, context);
  assert.deepEqual([[...first.rows, ...last.rows].map(({ key }) => key), last.next], [names, null]);
  assert.match(first.rows[0].preview, /unknown format/);
});

scenario("an application's own keys under entity/ are no types, and hide none", async (given) => {
  const { t, q, context, report } = given;
  const own = ["entity/a//state/1", "entity/a//profile", "entity///state/1", "entity/x//state/%"];
  for (let at = 0; at < 300; at++) own.push(`entity/${at}`, `entity/user-${at}//profile`);
  await Promise.all(own.map((key) => q.kv.put(key, '{"format":1}\n')));
  await q.kv.put("entity/b//state/1", keys.encode("mine"));
  assert.equal((await getOverview.run({ usage: true }, context)).entities, null);
  await assert.rejects(listEntities.run({ type: "a" }, context), { status: 404 });
  await assert.rejects(getEntity.run({ type: "a", key: "1" }, context), { status: 404 });
  assert.deepEqual(await report(), []);

  await defineShop(q).lots.get("7").bill("ada", 0);
  const range = t.mock.method(context.q.store, "range");
  const { rows } = await listEntityTypes.run({}, context);
  assert.deepEqual(
    rows.map(({ name, count, work }) => `${name} ${count} ${work.pendingMessages}`),
    ["lot 1 0", "wallet 0 1"],
  );
  assert.ok(range.mock.callCount() < 30, `${range.mock.callCount()} requests`);
  assert.equal((await getOverview.run({ usage: true }, context)).entities.rows[0].name, "lot");
});
