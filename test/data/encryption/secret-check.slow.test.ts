/** Tests the warning about two secrets for one key ID, and the recovery. */
import assert from "node:assert/strict";
import { GrpcStatus, QuorateError } from "../../../src/errors.ts";
import { encryptionReport } from "../../../src/integrations/encryption/index.ts";
import { scenario, TYPO, using } from "./key-scenario.ts";
import { NEW, OLD } from "./sample-keys.ts";

const USES = {
  submitter: (q, options) => q.tasks.type("t", options).submit(1),
  "bulk submitter": (q, options) => q.tasks.type("t", options).submitAll([{ input: 1 }, { input: 2 }]),
  "sender to a task": (q, options) => assert.rejects(q.tasks.type("t", options).handle("a").send("m", 1)),
  schedule: (q, options) => q.schedules.put("s", { everyMs: 1e6, task: q.tasks.type("t", options) }),
  sender: (q, options) => q.queue("t", options).send(1),
  publisher: (q, options) => q.topic("t", options).publish(1),
  worker: (q, options, sleep) => q.tasks.type("t", options).work(() => 0) && sleep(500),
  consumer: (q, options, sleep) => q.queue("t", options).process(() => 0) && sleep(500),
  subscriber: (q, options, sleep) =>
    q
      .topic("t", options)
      .group("g")
      .process(() => 0) && sleep(500),
};

for (const [role, use] of Object.entries(USES)) {
  scenario(
    `a ${role} warns about a secret that is listed last, until it is corrected`,
    async ({ once, sleep, warnings }) => {
      const counts: number[] = [];
      for (const key of [NEW, NEW, TYPO, NEW, NEW, TYPO]) {
        await once((q) => use(q, using([OLD, key]), sleep));
        counts.push(warnings.splice(0).length);
      }
      assert.deepEqual(counts, [0, 0, 1, 0, 0, 1]);
    },
  );
}

scenario("a typo that came first is reported while its client runs", async ({ client, once, warnings }) => {
  const mistyped = client();
  await USES.submitter(mistyped, using([OLD, TYPO]));
  const submit = () => once((q) => USES.submitter(q, using([OLD, NEW])));
  await submit();
  await submit();
  await mistyped.close();
  await submit();
  assert.equal(warnings.length, 2);
  assert.match(warnings[0], /^task "t": the key "new" has two .* new:\w{8} in this client and new:\w{8} in the client/);
});

scenario("clients that start together are compared, but different types are not", async ({ client, warnings }) => {
  await Promise.all(
    [NEW, TYPO].map((key, at) =>
      client()
        .queue(`q${at}`, using([key]))
        .send(1),
    ),
  );
  assert.deepEqual(warnings, []);
  await Promise.all([NEW, TYPO].map((key) => USES.sender(client(), using([OLD, key]))));
  assert.notDeepEqual(warnings, []);
});

scenario(
  "values without an entry are compared before the first write, and only then",
  async ({ client, admin, warnings }) => {
    await admin.queue("t").send(using([NEW]).codec.encode(1));
    const q = client();
    const [txn, range] = [q.store.txn.bind(q.store), q.store.range.bind(q.store)];
    let requests = 0;
    q.store.range = (...call) => ++requests && range(...call);
    q.store.txn = (request, call) => {
      const text = JSON.stringify(request, (_, value) => (typeof value === "bigint" ? 0 : value));
      if (text.includes("quorate.enc")) assert.equal(warnings.length, 1);
      return ++requests && txn(request, call);
    };
    await USES.sender(q, using([TYPO]));
    requests = 0;
    for (let n = 0; n < 5; n++) await USES.sender(q, using([TYPO]));
    assert.equal(requests, 5);
  },
);

for (const code of ["PERMISSION_DENIED", "UNAVAILABLE"]) {
  scenario(`a client still works and compares after ${code}`, async ({ client, once, sleep, warnings, against }) => {
    await once((q) => USES.submitter(q, using([OLD, NEW])));
    const q = client();
    const txn = q.store.txn.bind(q.store);
    const refuse = () => Promise.reject(new QuorateError(code, GrpcStatus.unknown, "refused"));
    q.store.txn = (request, call) =>
      request.success[0]?.request.key?.includes("secrets/") ? refuse() : txn(request, call);
    await USES.submitter(q, using([OLD, TYPO]));
    assert.equal(warnings.length, 1);
    q.store.txn = txn;
    await sleep(31_000);
    assert.match(await against("require-encryption", "task/t"), code === "UNAVAILABLE" ? /^$/ : /keys are unknown/);
  });
}

scenario("a workflow with steps under both secrets finishes with both", async ({ once, admin, sleep, warnings }) => {
  const handler = async (input, task) => [await task.step("s", () => input), await task.receive("m")];
  const run = (keys, use) => once((q) => use(q.tasks.define("t", handler, { ...using(keys), keepMs: 5_000 })));
  await run([OLD, NEW], (type) => type.submit(1, { id: "a" }));
  await run([TYPO, OLD], (type) => type.start() && sleep(2_000));
  await run([NEW, OLD], (type) => type.handle("a").send("m", 2));
  assert.match(warnings[1], /in a stored value/);
  const { keys } = await encryptionReport(admin);
  assert.deepEqual(
    keys.map(({ id, values }) => `${id} ${values}`),
    ["new 1", "new 1", "old 1"],
  );
  assert.deepEqual(await run([NEW, OLD, TYPO], (type) => type.start() && type.handle("a").result()), [1, 2]);
  await sleep(120_000);
  await run([NEW], (type) => type.submit(1));
  assert.equal(warnings.length, 2);
});

scenario("a conflict is reported if a compaction interrupts the search", async ({ client, once, warnings }) => {
  for (const key of [NEW, TYPO]) await once((q) => USES.submitter(q, using([key])));
  warnings.length = 0;
  const q = client();
  const range = q.store.range.bind(q.store);
  const compacted = new QuorateError("COMPACTED", GrpcStatus.outOfRange, "compacted");
  q.store.range = (request, call) => (request.key === "task/t//" ? Promise.reject(compacted) : range(request, call));
  await USES.submitter(q, using([NEW]));
  assert.match(warnings.join(), /two different secrets.* in an earlier client/);
});
