/** Submits tasks from every origin and with every option, and compares the recording with that of the latest release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { LATEST, missingHistory } from "../releases.ts";
import { loadVersions, record } from "./recorder.ts";

const HOUR_MS = 3_600_000;
const runAt = new Date(1_700_000_000_000 + HOUR_MS);
const debounce = { key: "d", windowMs: 1_000 };
const PLAIN = [
  {},
  { id: "a" },
  { id: "a" },
  { priority: 1, attempts: 2, affinity: "near", labels: { tenant: "t" } },
  { delayMs: 500, attempts: 1 },
  { runAt, key: "k" },
  { key: "k" },
  { id: "q", queueMs: HOUR_MS },
  { id: "q", queueMs: HOUR_MS },
  { id: "b", after: [{ type: "job", id: "c" }] },
  { id: "c", after: [{ type: "job", id: "b" }], join: "settled" },
  { id: "a", after: [{ type: "job", id: "a" }] },
  { timeoutMs: 1_000 },
];
const KEYED = [
  { debounce },
  { debounce, queueMs: HOUR_MS },
  { debounce: { ...debounce, maxWaitMs: 1_500 } },
  { debounce: { ...debounce, collect: { maxItems: 2 } } },
  { debounce: { ...debounce, collect: { maxItems: 2 } } },
  { debounce: { ...debounce, collect: { maxItems: 2 } } },
  { unique: { key: "u", until: "started" } },
  { unique: { key: "u", until: "started" } },
  { unique: { key: "f", until: "finished" }, id: "f", queueMs: HOUR_MS },
  { unique: { key: "r", until: "finished", onConflict: "replace" } },
  { unique: { key: "r", until: "finished", onConflict: "replace" } },
];
const INVALID = [
  { id: "z", after: [{ type: "job", id: "z" }] },
  { id: "z", debounce },
  { ...KEYED[6], debounce },
];
const schema = {
  "~standard": {
    version: 1,
    vendor: "test",
    validate: (value) => (value === "bad" ? { issues: [{ message: "no" }] } : { value }),
  },
};
const codecOf = ({ encrypted }, options) =>
  encrypted({ keys: [{ id: "a", secret: new Uint8Array(32).fill(7) }], ...options });
const TYPES = {
  "a plain type": () => ({}),
  "a schema and a single attempt": () => ({ schema, attempts: 1 }),
  "limited lengths": () => ({ maxLength: 8, perKey: { maxLength: 1 } }),
  encryption: (library) => ({ codec: codecOf(library) }),
};
const fail = () => Promise.reject(Object.assign(new Error("no"), { stack: undefined }));

/** Each gets the type `job` of the three clients, as `job`, `worked` and `administered`. */
const ORIGINS = {
  async submit({ job, see }) {
    for (const options of [...KEYED, ...PLAIN, ...INVALID]) await see(job.submit([1], options));
    for (const input of ["bad", undefined, "x".repeat(2_000_000)]) await see(job.submit(input));
  },
  async "concurrent calls"({ job, see }) {
    await Promise.all([...KEYED, ...PLAIN, ...KEYED].map((options, at) => see(job.submit([at], options))));
  },
  async submitAll({ job, see }) {
    for (const list of [PLAIN.slice(0, 7), PLAIN, KEYED, [{}], [{}, { input: "bad" }], INVALID])
      await see(job.submitAll(list.map((options) => ({ input: [1], ...options }))));
  },
  async "run, with an eager start"({ worked, see, wait }) {
    worked.work((input) => input);
    await wait();
    for (const options of [{}, { attempts: 1 }, { affinity: "near" }, KEYED[6]]) await see(worked.run(1, options));
  },
  async "a transaction"({ job, see, staging }) {
    for (const options of [...PLAIN, KEYED[0], KEYED[6]])
      await see(job.joinTransaction(() => staging).submit(1, options));
    await see(job.stageAll([{ input: 1 }, { input: 2, id: "s" }], undefined, staging));
    await see(job.joinTransaction(() => ({ ...staging, isCommitted: true })).submit("bad"));
  },
  async "a relay"({ producer, job, worked, see, staging, wait }) {
    const { submittingMarker } = job.childType.typeContext.keys;
    const add = (write) => staging.add({ ...write, wakeKeys: [...write.wakeKeys, submittingMarker] });
    const relays = producer.tasks.type("job/tx.submit").joinTransaction(() => ({ ...staging, add }));
    const relay = (prepare) => prepare().then(({ input, options }) => relays.submit(input, options));
    worked.work(() => null);
    for (const options of KEYED) {
      await see(job.joinTransaction(() => ({ ...staging, relay })).submit([1], { ...options, delayMs: HOUR_MS }));
      await wait(100);
    }
  },
  async "a schedule"({ producer, worker, admin, administered, see, wait }) {
    for (const overlap of ["allow", "skip"]) {
      await Promise.all([
        admin.schedules.put(overlap, { task: administered, input: 1, everyMs: 10_000, overlap }),
        wait(),
      ]);
      await see(producer.schedules.trigger(overlap));
    }
    void worker.schedules.run();
    await wait(20_000);
  },
  async "a message with start"({ job, see }) {
    const send = (id, input) => see(job.handle(id).send("go", 1, { id: `${input}`, start: { input, delayMs: 500 } }));
    await Promise.all([send("a", 1), send("a", "bad"), send("a", 2), send("b", 3)]);
  },
  async "a retry"({ job, worked, see, wait }) {
    await job.submitAll(["a", "b"].map((id) => ({ input: 1, id, key: id, attempts: 1 })));
    const failing = worked.work(fail).on("failed", () => undefined);
    await wait().then(() => failing.drain());
    await see(job.handle("a").retry());
    await see(job.retryFailed());
  },
  async "a follower"({ worker, worked, see }) {
    const source = worker.tasks.define("source", fail, { attempts: 1, whenEnded: { failed: worked } });
    source.start().on("failed", () => undefined);
    await see(source.submit(1, { labels: { tenant: "t" } }));
  },
  async "a child"({ worker, worked, see }) {
    const parent = worker.tasks.define("parent", async (_, task) => {
      await Promise.all([1, 2].map((input) => task.spawn("spawned", worked, input, { key: "k", delayMs: 500 })));
      await task.call("called", worked, "bad");
    });
    parent.start().on("failed", () => undefined);
    await see(parent.submit(1, { attempts: 1, labels: { tenant: "t" } }));
  },
  async "a member"({ worker, worked, see }) {
    const parent = worker.tasks.define("parent", async (_, task) => {
      const group = task.group("rows", worked);
      await group.add("page", () => [{ input: 1 }, { input: 2, key: "k" }, { input: 3, runAt }]);
      await group.settled();
    });
    parent.start();
    await see(parent.submit(1));
  },
};

for (const [origin, submit] of Object.entries(ORIGINS)) {
  test(`${origin}: the same requests, spans and warnings as ${LATEST}`, { skip: missingHistory(LATEST) }, async () => {
    const [released, current] = await loadVersions();
    for (const [type, optionsOf] of Object.entries(TYPES)) {
      const program = (parts) => {
        const [job, worked, administered] = [parts.producer, parts.worker, parts.admin].map((q) =>
          q.tasks.type("job", optionsOf(parts.library)),
        );
        return submit({ ...parts, job, worked, administered });
      };
      for (const isTraced of type === "a plain type" ? [false, true] : [false]) {
        const expected = await record(released, program, { isTraced });
        assert.ok(expected.requests.some((request) => request.includes('"key":"task/job//')));
        assert.deepEqual(
          { type, isTraced, ...(await record(current, program, { isTraced })) },
          { type, isTraced, ...expected },
        );
      }
    }
  });
}
