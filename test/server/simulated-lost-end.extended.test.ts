/** Damages the end of the log together with the tail file. Either no write is lost, or the loss is reported. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { engines } from "../../src/server/consensus/engines.ts";
import { readDataDirectory } from "../../src/server/member/read-data-directory.ts";
import { rebuild } from "../../src/server/member/repair/rebuild.ts";
import { salvage } from "../../src/server/member/repair/salvage.ts";
import { linearize } from "../../src/server/member/service-context.ts";
import { RecordType } from "../../src/server/persistence/record.ts";
import { salvageSegment } from "../../src/server/persistence/salvage/segment.ts";
import { decodeSegmentHeader } from "../../src/server/persistence/segment.ts";
import { decodeSlot, encodeSlot } from "../../src/server/persistence/tail.ts";
import { MachineFixture } from "../../src/simulator/virtual/testing/fixture.ts";
import { cluster, FORCE, KEYS, Member, urlsOf } from "./simulated-cluster.ts";

const TAIL = "/data/tail";
const WARNING = /acknowledged writes may be missing/;
const seed = Number(process.env.QUORATE_PROPERTY_SEED ?? 1);

const read = ({ machine }, path) => Buffer.from(machine.disk.contentOf(path));
const segmentsOf = ({ machine }) => machine.disk.files.filter((path) => path.endsWith(".log")).sort();
const hasWarned = (member) => member.log.some((line) => WARNING.test(line));
const isUntrusted = (member) => member.replica.status().engine.untrusted;
const initial = (...names) => ({ initialCluster: names.map((name) => ({ name, peerUrls: urlsOf(name) })) });

function replace({ machine: { disk } }, path, bytes) {
  disk.lose(path);
  if (bytes !== null) disk.place(path, bytes);
}

/** Each function gets the tail file and its content before the last start, and returns the new content. */
const TAILS = {
  intact: (bytes) => bytes,
  missing: () => null,
  empty: () => Buffer.alloc(0),
  zeroed: (bytes) => bytes.fill(0),
  "first slot damaged": (bytes) => bytes.fill(1, 0, 8),
  "second slot cut off": (bytes) => bytes.subarray(0, 4096),
  stale: (_, earlier) => earlier,
};

/** Each function gets the newest segment and the end of one of its batches, and returns the new content. */
const ENDS = {
  intact: (bytes) => bytes,
  "cut after a batch": (bytes, at) => bytes.subarray(0, at),
  "cut in a record": (bytes, at) => bytes.subarray(0, at + 50),
  "zeroed after a batch": (bytes, at) => bytes.fill(0, at),
  "zeroed from inside a record": (bytes, at) => bytes.fill(0, at + 50),
  zeroed: (bytes) => bytes.fill(0),
  deleted: () => null,
};

const damages = fc.record({
  tail: fc.constantFrom(...Object.keys(TAILS)),
  end: fc.constantFrom(...Object.keys(ENDS)),
  batch: fc.nat(100),
});
const histories = fc.record({
  engine: fc.constantFrom("raft", "paxos", "zab"),
  writes: fc.integer({ min: 1, max: 30 }),
  snapshotCount: fc.constantFrom(20, 1_000),
  ending: fc.constantFrom("stop", "crash", "idle crash"),
});

function damage(member, { tail, end, batch }, earlierTail = null) {
  replace(member, TAIL, TAILS[tail](read(member, TAIL), earlierTail));
  const path = segmentsOf(member).at(-1);
  const bytes = read(member, path);
  const commits = salvageSegment(bytes, decodeSegmentHeader(bytes), 0).filter(({ type }) => type === RecordType.commit);
  replace(member, path, ENDS[end](bytes, commits[batch % commits.length].end));
}

/** Zeros in the last second before a crash leave the same files as an earlier crash. */
const isInvisible = ({ ending }, { tail, end }) => ending === "crash" && tail === "intact" && end.startsWith("zeroed ");

/** Restarts the members, writes, and ends them. Returns their tail files from before the restart. */
async function runAgain(sim, members, { writes, ending }) {
  for (const member of members) await member.stop();
  const tails = members.map((member) => read(member, TAIL));
  for (const { machine } of members) machine.kill();
  await sim.until(Promise.all(members.map((member) => member.boot())));
  for (let n = 0; n < writes; n++) await members[0].put(`v${n}`, "x".repeat(600));
  if (ending === "stop") for (const member of members) await member.stop();
  if (ending === "idle crash") await sim.timeline.run(2_000);
  for (const { machine } of members) machine.crash({ reset: true });
  return tails;
}

async function single(options = {}) {
  const sim = new MachineFixture(1);
  const a = new Member(sim, "a", { ...initial("a"), ...options });
  await a.restart();
  for (const key of KEYS) await a.put(key);
  return { sim, a };
}

let operators = 0;

async function repair(sim, members) {
  const operator = sim.machine(`operator${operators++}`);
  for (const { machine } of members)
    for (const path of machine.disk.files)
      operator.disk.place(`/${machine.name}/${path}`, machine.disk.contentOf(path));
  const directories = members.map(({ machine }) => `/${machine.name}/data`);
  return rebuild(await sim.until(salvage(sim.boot(operator).disk, engines, directories)), { skipMissing: false });
}

test("a single member loses no write, or every reader of its directory reports the loss and the revision rises", async () => {
  const property = fc.property(histories, damages, fc.boolean(), async (history, harm, isForced) => {
    fc.pre(!isInvisible(history, harm));
    const { sim, a } = await single({ engine: history.engine, snapshotCount: history.snapshotCount });
    const [earlierTail] = await runAgain(sim, [a], history);
    const { keyCount, revision } = a.replica.keyspace;
    damage(a, harm, earlierTail);
    const isHarmless = harm.tail === "intact" && harm.end === "intact";

    const repaired = await repair(sim, [a]);
    if (repaired.isComplete) assert.equal(repaired.keyspace.keyCount, keyCount);
    const offline = await sim.until(readDataDirectory(sim.boot(a.machine), "/data"));
    if (offline.loss === null) assert.equal(offline.keyspace.keyCount, keyCount);
    if (isHarmless) assert.deepEqual([repaired.isComplete, offline.loss], [true, null]);

    const refusal = await a.restart(isForced ? FORCE : {}).catch((error) => error);
    if (refusal !== undefined) {
      assert.equal(refusal.code, "DATA_CORRUPT");
      // Without a hint, only a damaged header or a gap proves a loss.
      if (harm.end === "intact") assert.fail(refusal);
      if (harm.tail === "missing" && harm.end !== "zeroed") assert.match(refusal.message, /entries between/);
      return;
    }
    await a.run(() => linearize(a.replica));
    if (hasWarned(a)) assert.ok(a.replica.keyspace.revision > revision && !isHarmless);
    else assert.deepEqual([a.keys.length, a.replica.keyspace.revision], [keyCount, revision]);

    await a.put("later");
    const expected = [a.keys, a.replica.keyspace.revision, false];
    a.log.length = 0;
    await a.restart();
    await a.run(() => linearize(a.replica));
    assert.deepEqual([a.keys, a.replica.keyspace.revision, hasWarned(a)], expected);
  });
  await fc.assert(property, { seed, numRuns: 120, endOnFailure: true });
});

test("a cluster with damaged members serves and repairs every write, or does not claim to", async () => {
  const some = fc.oneof(damages, fc.constant({ tail: "intact", end: "intact", batch: 0 }));
  const property = fc.property(histories, fc.tuple(some, some, some), async (history, harms) => {
    fc.pre(!harms.some((harm) => isInvisible(history, harm)));
    const { sim, a, b, c } = await cluster({ engine: history.engine, snapshotCount: history.snapshotCount });
    const members = [a, b, c];
    const tails = await runAgain(sim, members, history);
    const keyCount = KEYS.length + history.writes;
    for (const [n, member] of members.entries()) damage(member, harms[n], tails[n]);
    const hasQuorum = harms.filter(({ tail, end }) => tail === "intact" && end === "intact").length >= 2;
    const checkRepair = async () => {
      const { isComplete, keyspace } = await repair(sim, members);
      if (isComplete || hasQuorum) assert.deepEqual([isComplete, keyspace.keyCount], [true, keyCount]);
    };
    await checkRepair();

    await sim.until(Promise.all(members.map((member) => member.boot())));
    await sim.timeline.run(6_000);
    if (hasQuorum) assert.deepEqual(members.map(isUntrusted), [false, false, false]);
    for (const member of members)
      if (member.replica.status().engine.leader !== 0n) assert.equal(member.keys.length, keyCount);
    for (const { machine } of members) machine.crash({ reset: true });
    await checkRepair();
  });
  await fc.assert(property, { seed, numRuns: 20, endOnFailure: true });
});

const CUT = { tail: "missing", end: "cut after a batch", batch: 3 };

/** Starts the member, and cuts the power at that disk operation. Returns false if the start needs fewer operations. */
async function crashDuringStart(sim, member, operation) {
  const { machine } = member;
  const at = machine.disk.operations + operation;
  machine.disk.onOperation = (number) => number === at && machine.crash({ reset: true });
  void member.boot().catch(() => undefined);
  await sim.timeline.run(1_500);
  machine.disk.onOperation = () => undefined;
  return machine.disk.operations >= at;
}

test("a crash at any disk operation of the first start raises no alarm", async () => {
  for (let operation = 1, hasCrashed = true; hasCrashed; operation++) {
    const sim = new MachineFixture(operation);
    const a = new Member(sim, "a", initial("a"));
    hasCrashed = await crashDuringStart(sim, a, operation);
    await a.restart();
    await a.put("first");
    assert.deepEqual([hasWarned(a), a.replica.keyspace.revision], [false, 2], `operation ${operation}`);
  }
});

test("a crash at any disk operation of the start that raises the revision does not hide the loss", async () => {
  for (let operation = 1, hasCrashed = true; hasCrashed; operation++) {
    const { sim, a } = await single();
    await a.stop();
    a.machine.kill();
    const { revision } = a.replica.keyspace;
    damage(a, CUT);
    hasCrashed = await crashDuringStart(sim, a, operation);
    await a.restart();
    await a.run(() => linearize(a.replica));
    assert.ok(hasWarned(a) && a.replica.keyspace.revision > revision, `operation ${operation}`);
  }
});

test("a repair still doubts the end of a log after its member has rewritten the tail file", async () => {
  const { sim, a, b, c } = await cluster({});
  await runAgain(sim, [a, b, c], { writes: 10, ending: "stop" });
  for (const member of [a, b, c]) {
    damage(member, CUT);
    // Unrelated damage must not count as the reason why the member is untrusted.
    member.machine.disk.alter(segmentsOf(member)[0], (bytes) => bytes.fill(1, 69, 70));
    await member.restart();
  }
  await sim.timeline.run(3_000);
  for (const member of [a, b, c]) {
    assert.ok(isUntrusted(member) && hasWarned(member) && decodeSlot(read(member, TAIL), 0) !== null);
    member.machine.kill();
  }
  const { isComplete, unread } = await repair(sim, [a, b, c]);
  assert.deepEqual([isComplete, unread.length], [false, 3]);
});

test("one of two voters refuses to start without its tail file, and both directories repair without loss", async () => {
  const sim = new MachineFixture(1);
  const [a, b] = ["a", "b"].map((name) => new Member(sim, name, initial("a", "b")));
  await sim.until(Promise.all([a.boot(), b.boot()]));
  await runAgain(sim, [a, b], { writes: 10, ending: "stop" });
  damage(a, CUT);
  for (let attempt = 0; attempt < 2; attempt++)
    await assert.rejects(a.restart(), { code: "DATA_CORRUPT", message: /may be missing.*quorate repair/ });
  const { isComplete, keyspace } = await repair(sim, [a, b]);
  assert.deepEqual([isComplete, keyspace.keyCount], [true, 10]);
});

test("a single member that lost its whole log and its tail file starts empty, at a higher revision", async () => {
  const { a } = await single();
  await a.stop();
  const { revision } = a.replica.keyspace;
  for (const path of [TAIL, ...segmentsOf(a)]) a.machine.disk.lose(path);
  await a.restart();
  await a.put("later");
  assert.ok(hasWarned(a) && a.replica.keyspace.revision > revision);
  assert.deepEqual(a.keys, ["later"]);
});

test("the tail file of a release raises no alarm, although it can lag by whole segments after a crash", async () => {
  const { sim, a } = await single();
  const [bytes] = await runAgain(sim, [a], { writes: 30, ending: "crash" });
  for (const slot of [0, 1]) {
    const tail = decodeSlot(bytes.subarray(slot * 4096), slot);
    encodeSlot({ ...tail, hint: { ...tail.hint, segmentBytes: undefined } }).copy(bytes, slot * 4096);
  }
  replace(a, TAIL, bytes);
  assert.equal((await repair(sim, [a])).isComplete, true);
  await a.restart();
  await a.run(() => linearize(a.replica));
  assert.deepEqual([hasWarned(a), a.keys.length], [false, KEYS.length + 30]);
});
