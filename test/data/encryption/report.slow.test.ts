/** Tests the counts and verdicts of `encryptionReport()`. */
import assert from "node:assert/strict";
import { json } from "../../../src/client/kv/codec.ts";
import { encryptionReport } from "../../../src/integrations/encryption/index.ts";
import { scenario, TYPO, using } from "./key-scenario.ts";
import { NEW, OLD, oldCodec } from "./sample-keys.ts";

const LENIENT = using([OLD], { allowPlaintext: true, plaintextCodec: json() });
const DECRYPTING = using([OLD], { decryptOnly: true });

scenario(
  "empty inputs, schedules and values that only contain a ciphertext are plain",
  async ({ once, admin, against }) => {
    const nested = { input: { "$quorate.text": oldCodec.encode(1) } };
    await once(async (q) => {
      const type = q.tasks.type("ü/t", DECRYPTING);
      const first = await type.submit();
      await type.submit(nested, { after: [first] });
      await type.submit("x".repeat(300_000), { delayMs: 1e6, key: "k" });
      await q.schedules.put("nightly", { everyMs: 1e6, task: type });
      await q.queue("q").sendAll(["", JSON.stringify(nested)]);
    });
    assert.equal(await against("require-encryption", "task/ü/t"), "plain values: 4; schedules to put again: nightly");
    assert.deepEqual((await encryptionReport(admin)).types[0], { location: "queue/q", plain: 2, encrypted: 1 });
  },
);

scenario("a dependant's copies of outcomes count for the dependency's type", async ({ once, against }) => {
  await once(async (q) => {
    const source = q.tasks.define("source", (size) => "x".repeat(size), DECRYPTING);
    const report = q.tasks.define("report", () => null, DECRYPTING);
    source.start();
    report.start();
    const after = await source.submitAll([1, 200, 2_000, 600_000].map((input) => ({ input })));
    await report.submit(null, { after, delayMs: 1e6 });
    await (await report.submit(null, { after })).result();
    for (const task of after) await task.remove();
  });
  assert.equal(await against("require-encryption", "task/source"), "plain values: 4");
  assert.equal(await against("require-encryption", "task/report"), "plain values: 2");
});

scenario(
  "collected items, followers and the reason in a notice are counted",
  async ({ once, admin, sleep, against }) => {
    const debounce = { key: "k", windowMs: 1e6, collect: { maxItems: 9 } };
    await once(async (q) => {
      for (const item of [1, 2]) await q.tasks.type("digest", DECRYPTING).submit([item], { debounce });
      const unique = { key: "k", until: "finished", onConflict: "replace" };
      const reminder = q.tasks.type("reminder", using([NEW]));
      for (const input of [1, 2]) await reminder.submit(input, { unique, delayMs: 1e6 });
      // The second failure finds the follower's queue full, so its notice stays.
      const failed = q.tasks.type("alert", { ...using([NEW]), maxLength: 1 });
      const job = q.tasks.define("job", () => assert.fail("secret"), {
        ...using([OLD]),
        attempts: 1,
        whenEnded: { failed },
      });
      job.start().on("failed", () => {});
      const handles = await job.submitAll([{ input: 1 }, { input: 2 }]);
      await sleep(1_000);
      for (const handle of handles) await handle.remove();
    });
    assert.equal(await against("require-encryption", "task/digest"), "plain values: 1");
    const { types } = await encryptionReport(admin);
    const counts = (name) => types.find(({ location }) => location === `task/${name}`);
    assert.deepEqual(counts("alert"), { location: "task/alert", plain: 0, encrypted: 1 });
    assert.deepEqual(counts("reminder"), { location: "task/reminder", plain: 0, encrypted: 2 });
    assert.equal(await admin.kv.count({ prefix: "task/job//ended/" }), 1);
    for (const name of ["job", "reminder"]) assert.equal(await against("require-encryption", `task/${name}`), "");
    await admin.kv.delete("task/job//activity");
    assert.match(await against("remove-key", "old"), /^values that need it \(1\)/);
  },
);

scenario("running clients block a step although no value does", async ({ client, admin, sleep, against }) => {
  client()
    .tasks.type("t", using([NEW, OLD], { allowPlaintext: true }))
    .work(() => 0);
  const work = (options) => (q) => q.tasks.type("t", options).work(() => 0);
  const submitPlain = async (q) => {
    const task = await q.tasks.type("t").submit(1, { delayMs: 1e6 });
    await task.cancel();
    await task.remove();
  };
  for (const [use, step, reason] of [
    [work(LENIENT), ["remove-key", "old"], /^clients that encrypt with it: session/],
    [work({}), ["remove-key", "old"], /^clients of task\/t whose keys are unknown/],
    [work(DECRYPTING), ["require-encryption", "task/t"], /^clients with decryptOnly/],
    [submitPlain, ["require-encryption", "task/t"], /^clients whose keys are unknown/],
  ] as const) {
    const q = client();
    await use(q);
    await sleep(500);
    assert.match(await against(...step), reason);
    await q.close();
    assert.equal(await against(...step), "");
  }
  assert.match(await against("remove-codec", "task/t"), /^clients without decryptOnly/);
  for (const [key, value, step, reason] of [
    ["task/t//later/1", "1", ["require-encryption", "task/t"], /later release: 1/],
    ["txn/outbox/1", "", ["require-encryption", "task/t"], /transaction/],
    ["cut", "quorate.enc:1:old:", ["remove-key", "old:"], /may need it/],
    ["task/t//g/format", "1 encrypted", ["remove-codec", "task/t"], /refuses plain text/],
  ] as const) {
    await admin.kv.put(key, value);
    assert.match(await against(...step), reason);
  }
});

for (const [ofParent, ofChild, action] of [
  [LENIENT, DECRYPTING, "require-encryption"],
  [DECRYPTING, LENIENT, "remove-codec"],
] as const) {
  scenario(
    `a result that only the parent still has blocks ${action} for the child`,
    async ({ once, sleep, against }) => {
      await once(async (q) => {
        const child = q.tasks.define("child", () => "result", { ...ofChild, keepMs: 1_000 });
        const parent = q.tasks.define(
          "parent",
          async (_, task) => [await task.call("c", child, 1), await task.receive("m")],
          ofParent,
        );
        for (const type of [child, parent]) type.start();
        await parent.submit(1);
        await sleep(2_000);
      });
      await sleep(120_000);
      assert.match(await against(action, "task/child"), /^\w+ values: 1$/);
    },
  );
}

scenario(
  "an unknown client of an empty queue blocks the removal of its keys",
  async ({ client, once, sleep, against }) => {
    await once((q) => q.queue("q", LENIENT).process(() => 0) && sleep(500));
    client()
      .queue("q")
      .process(() => 0);
    await sleep(500);
    assert.match(await against("remove-key", "old"), /keys are unknown/);
  },
);

scenario("the remedy for types that are plain again removes their steps", async ({ client, once, admin, sleep }) => {
  const use = (q, options) => {
    q.tasks.type("ü", options).work(() => 0);
    for (const source of [q.queue("q", options), q.topic("t", options).group("g")]) source.process(() => 0);
    return sleep(500);
  };
  const prefixes = async () => {
    const [{ safe, remedies }] = (await encryptionReport(admin)).steps;
    assert.equal(safe, false);
    return remedies.flatMap((each) => /The prefix is (.*)/.exec(each)?.[1] ?? []);
  };
  await use(client(), {});
  await once(async (q) => {
    await use(q, LENIENT);
    assert.deepEqual(await prefixes(), []);
  });
  for (const prefix of await prefixes()) await admin.kv.delete({ prefix });
  assert.deepEqual((await encryptionReport(admin)).steps, []);
});

scenario("a blocked step says whether to wait or to act", async ({ once, admin }) => {
  const remedies = async () => (await encryptionReport(admin)).steps.map((step) => step.remedies.join(" "));
  await once((q) => q.schedules.put("s", { everyMs: 1e6, task: q.tasks.type("t", LENIENT) }));
  assert.match((await remedies())[0], /^Put the schedules again(?!.*Wait)/);
  await once((q) => q.tasks.type("t", LENIENT).submit(1));
  const [removeKey, requireEncryption, removeCodec] = await remedies();
  assert.match(removeKey, /Wait.*keepMs/);
  assert.equal(requireEncryption, "");
  assert.match(removeCodec, /Wait.*keepMs.*Put the schedules again/);
});

scenario("the report warns about two secrets of one ID", async ({ once, admin, warnings }) => {
  await once((q) => q.queue("q", using([OLD, NEW])).send(1));
  await admin.kv.put("cut", "quorate.enc:1:old:");
  assert.deepEqual((await encryptionReport(admin)).warnings, []);
  await once((q) => q.queue("q", using([OLD, TYPO])).send(1));
  assert.match(
    (await encryptionReport(admin)).warnings.join(),
    /^the key "new" has 2 different secrets \(new:\w{8}, new:/,
  );
  assert.match(warnings[0], /If it was ever the first key, also keep it/);
});
