/** Explores every state that the transitions can reach, and applies every event to each. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { deleteOp, putOp } from "../../../client/kv/requests.ts";
import { encodeStored } from "../../queue/store/envelope.ts";
import { Layout } from "../../storage/layout.ts";
import { absentTask, claimKeyOf, messageKeys, STATE_OF, storedKeys, storedTask } from "./stage.ts";
import { storedPartition } from "./task/format.ts";
import { TaskKeys } from "./task/keys.ts";
import { FROM, requestOf, transition } from "./transitions.ts";

const PREFIX = "task/t//";
const space = { keys: new TaskKeys(PREFIX), layout: new Layout(PREFIX, 16, true) };
const { keys, layout } = space;
const ID = "a";
const [RESULT_LEASE, OTHER_LEASE] = [7n, 8n];
const LARGE = "x".repeat(1_400_000);
const deadline = { ms: 5, lease: OTHER_LEASE };
const mayHave = {
  state: true,
  checkpointChunks: true,
  inputChunks: true,
  deadline: true,
  dependencies: true,
  startTime: true,
};

function eventsAt(now, revision) {
  const messageId = `${revision}`.padStart(27, "0");
  const submissions = [undefined, "k"].flatMap((key) =>
    [[], [{ type: "t", id: "b" }]].flatMap((after) =>
      [undefined, now + 10].map((dueMs) => {
        const location = { partition: 3, hasSteps: false, priority: 5, messageId, dueMs, key };
        return {
          type: "submit",
          location,
          parent: undefined,
          after,
          join: "all",
          deadline: after.length > 0 ? deadline : undefined,
        };
      }),
    ),
  );
  const finish = (record, others = {}) => ({
    type: "finish",
    record,
    history: { input: "1" },
    lease: RESULT_LEASE,
    archive: null,
    ...others,
  });
  const suspension = { dueMs: now + 10, waits: [{ kind: "receive", name: "m" }] };
  return [
    ...submissions,
    ...[
      "unblock",
      "promote",
      "preempt",
      "defer",
      "beginSteps",
      "resume",
      "wakeForCleanup",
      "requestCancellation",
      "remove",
    ].map((type) => ({ type })),
    ...[0, 10].flatMap((delayMs) => ["retry", "snooze", "reschedule"].map((type) => ({ type, delayMs }))),
    ...[false, true].map((isCounted) => ({ type: "release", isCounted })),
    { type: "setDeadline", deadline },
    { type: "reschedule", priority: 1 },
    { type: "admit", takesSlot: true, isRated: true },
    { type: "useSlot", keepsSlot: true },
    { type: "recordErrors" },
    { type: "recordStart", at: now, lease: OTHER_LEASE },
    { type: "checkpoint", value: LARGE, number: revision },
    { type: "progress", value: "1" },
    ...[false, true].flatMap((keepsSlot) => [
      { type: "suspend", suspension, seenRevision: 0, hasNotices: true, keepsSlot },
      { type: "continue", job: { id: ID, input: "x".repeat(70_000) }, carried: new Map(), effects: [], keepsSlot },
    ]),
    { type: "snooze", delayMs: 10, keepsSlot: true },
    finish({ state: "done", result: 1, attempts: 1 }),
    finish({ state: "done", result: null, attempts: 1, apart: true }, { result: LARGE }),
    finish({ state: "failed", reason: "no", attempts: 1 }, { history: { input: "x".repeat(5_000) } }),
    finish({ state: "cancelled" }),
    finish({ state: "failed", reason: "no", attempts: 0 }, { type: "unreadable", history: {} }),
  ];
}

/** Applies operations to a copy of the keys, under etcd's rule that a transaction writes each key once. */
function applied({ kvs, revision, now }, operations, branch = "success") {
  const flat = operations.flatMap((op) => (op.type === "txn" ? op.request[branch] : [op]));
  const covers = ({ key, rangeEnd }, other) => (rangeEnd ? other >= key && other < rangeEnd : other === key);
  const next = new Map(kvs);
  for (const { type, request } of flat) {
    if (type === "deleteRange") for (const key of next.keys()) if (covers(request, key)) next.delete(key);
    if (type !== "put") continue;
    const { key, value, lease } = request;
    assert.equal(flat.filter((op) => covers(op.request, key)).length, 1, `${key} is written twice`);
    next.set(key, {
      key,
      value,
      lease,
      modRevision: revision,
      createRevision: kvs.get(key)?.createRevision ?? revision,
    });
  }
  return { kvs: next, revision: revision + 1, now };
}

function read({ kvs, now }) {
  const kv = kvs.get(keys.record(ID));
  if (kv === undefined) return absentTask(space, ID);
  const { record } = storedTask(space, ID, kv, new Map(), now);
  const wanted = storedKeys(space, ID, record);
  assert.ok(wanted.length <= 12);
  return storedTask(space, ID, kv, new Map([...kvs].filter(([key]) => wanted.includes(key))), now);
}

/** Commits a change together with what the queue adds to it. */
function committed(state, task, event, change, branch) {
  const operations = [...requestOf(change).success];
  if (event.type === "submit") {
    const { location } = event;
    const { messageId, dueMs } = location;
    const key = change.messageKey ?? (dueMs ? layout.delayed(dueMs, messageId) : layout.message(3, 5, messageId));
    operations.push(
      putOp(key, encodeStored({ envelope: { l: 3, p: 5, at: 0 }, payload: "" })),
      putOp(layout.chunk(messageId, 0), ""),
    );
  }
  if (change.attempt !== undefined) operations.push(deleteOp(claimKeyOf(space, task.record)));
  if (change.attempt?.endsWith("counted")) {
    operations.push(putOp(layout.attempts(task.record.messageId), change.attempt === "counted" ? "1" : "0.0"));
  }
  const next = applied(
    (change.chunks ?? []).reduce((before, chunk) => applied(before, [chunk]), state),
    operations,
    branch,
  );
  if (event.type === "unreadable") {
    // The bytes outlast the task, until an operator deletes them.
    const { messageId } = task.record;
    for (const key of [layout.dead(messageId), layout.chunk(messageId, 0)]) assert.ok(next.kvs.delete(key), key);
  }
  return next;
}

/** Returns the states that the queue and time lead to. */
function outsideMoves(state, { position, record, message }) {
  if (position === "queue") return [applied(state, [putOp(claimKeyOf(space, record), "")])];
  if (position === "claimed") return [applied(state, [deleteOp(claimKeyOf(space, record))])];
  if (position !== "delay") return [];
  const later = { ...state, now: state.now + 100 };
  if (!message.key.startsWith(layout.allDelayed)) return [later];
  const ready = layout.message(storedPartition(record), record.priority, record.messageId);
  return [later, applied(later, [deleteOp(message.key), putOp(ready, message.value)])];
}

const kindOf = (key) => /^(g\/\w|\w+)/.exec(key.slice(PREFIX.length))[0];
const ownKeys = ({ kvs }) => [...kvs.values()].filter(({ key }) => !["w", "g/n", "g/d"].includes(kindOf(key)));

function check(state, path) {
  const task = read(state);
  const own = ownKeys(state);
  const messages = own.map(({ key }) => key).filter((key) => "mdlvj".split("").includes(kindOf(key)));
  const described = `after ${path.join(", ")}: ${own.map(({ key }) => key).join(" ")}`;
  if (task.position === "absent") {
    assert.deepEqual(
      own.filter(({ key }) => path.at(-1) === "remove" || kindOf(key) !== "q"),
      [],
      described,
    );
  } else if (task.position === "finished") {
    assert.ok(
      own.every(({ key, lease }) => lease === RESULT_LEASE && "trny".includes(kindOf(key))),
      described,
    );
  } else {
    assert.deepEqual(messages, [task.message?.key], described);
    assert.ok(messageKeys(space, ID, task.record).has(messages[0]), described);
    assert.equal(task.blocked !== undefined, task.position === "dependencies", described);
    assert.ok(task.slot === undefined || !["dependencies", "limits"].includes(task.position), described);
    assert.ok(
      own.every(({ key }) => !"nyr".includes(kindOf(key))),
      described,
    );
    assert.ok(own.filter(({ key }) => kindOf(key) === "b").length === 1, described);
  }
  return task;
}

test("after any event in any stage, the message is in one place, and a finished task has only its outcome", () => {
  const pending = [[{ kvs: new Map(), revision: 1, now: 1_000 }, []]];
  const [seen, stages, pairs] = [new Set(), new Set(), new Set()];
  for (const [state, path] of pending) {
    const stored = check(state, path);
    const { position, stage, record } = stored;
    stages.add(stage);
    // The checkpoint, the progress and the start time do not affect any move, so one of them at a time is enough.
    const kinds = new Set(ownKeys(state).map(({ key }) => kindOf(key)));
    if (["h", "p", "started"].filter((kind) => kinds.has(kind)).length > 1) continue;
    const signature = JSON.stringify([
      position,
      stage,
      record?.hasSteps,
      record?.key,
      record?.priority,
      [...kinds].sort(),
    ]);
    if (seen.has(signature)) continue;
    seen.add(signature);
    for (const next of outsideMoves(state, stored)) pending.push([next, [...path, "(queue)"]]);
    const holder = { fence: BigInt(state.revision), hasRunBefore: true, mayHave };
    const held = { ...stored, position: "held", holder, record: { ...record, dueMs: undefined, waits: undefined } };
    for (const task of position === "claimed" ? [stored, held] : [stored]) {
      for (const event of eventsAt(state.now, state.revision)) {
        const given =
          event.type === "retry" && task === held ? { ...held, record: { ...held.record, reason: "no" } } : task;
        const change = transition(space, given, event, state.now);
        if (change === null) continue;
        pairs.add(`${event.type} ${task.position}`);
        assert.ok(task.unchanged.every((condition) => change.compare.includes(condition)));
        for (const branch of event.type === "suspend" ? ["success", "failure"] : ["success"]) {
          pending.push([committed(state, task, event, change, branch), [...path, event.type]]);
        }
      }
    }
  }
  const sorted = (values) => [...values].filter(Boolean).sort((a, b) => a.localeCompare(b));
  assert.deepEqual(sorted(stages), sorted(Object.keys(STATE_OF)));
  const allowed = Object.entries(FROM).flatMap(([type, positions]) =>
    positions.map((position) => `${type} ${position}`),
  );
  assert.deepEqual(sorted(pairs), sorted(allowed));
});
