/** Bugs that each break one rule of entities, and the quick tests that catch them. `mutants/entities.ts` has the simulator's. */
import type { BackendBug } from "./backend-bugs.ts";

type Edit = readonly [file: string, text: string, replacement: string];

/** @param testFile under `test/entities/`. The files of `edits` are relative to `src/entities/`. */
function bug(name: string, testFile: string, testName: RegExp, error: RegExp, ...edits: readonly Edit[]): BackendBug {
  const patches = edits.map(([file, text, replacement]) => ({
    file: file.startsWith("../") ? `src/${file.slice(3)}` : `src/entities/${file}`,
    text,
    replacement,
  }));
  return { name: `entities-${name}`, patches, testFile: `test/entities/${testFile}.test.ts`, testName, error };
}

const WRONG = /ERR_ASSERTION/;

// biome-ignore format: a table
export const ENTITY_BUGS: readonly BackendBug[] = [
  // A method is synchronous, and its values are limited in bytes.
  bug("method-may-be-asynchronous", "calls", /cannot be asynchronous/, WRONG,
    ["type-context.ts", "if (isPromise) throw", "if (false) throw"]),
  bug("limit-counts-characters", "calls", /^limits count bytes/, WRONG,
    ["store/entity-codec.ts", "byteStringOfText(text).length", "text.length"]),

  // A key's calls run in order and share a write, and all keys share a timer.
  bug("each-call-writes-alone", "calls", /share one write/, WRONG,
    ["calls/executor.ts", "MAX_CALLS_PER_TURN = ", "MAX_CALLS_PER_TURN = 1 || "]),
  bug("each-key-has-a-timer", "calls", /^busy keys/, WRONG,
    ["calls/executor.ts", "this.#iteration ??=", "this.#iteration ="], ["calls/commit.ts", "isDeferred: true", "isDeferred: false"]),
  bug("call-with-task-id-is-overtaken", "call-ids.slow", /keeps its place/, WRONG,
    ["calls/executor.ts", "    queue.push(call);", "    queue[findId ? 'push' : 'unshift'](call);"]),

  // A caller that gives up does not free the key.
  bug("timeout-frees-the-key", "lost-writes", /gives up in flight/, WRONG,
    ["calls/executor.ts", "    queue.push(call);", "    queue.push(call); ctx.onEnd(() => this.#queues.delete(stateKey));"]),
  bug("unknown-write-is-forgotten", "lost-writes", /outcome stays unknown/, WRONG,
    ["calls/turn.ts", "doubted.add(", "doubted.has("]),

  // A reply is confirmed, and waits for a prepared transaction.
  bug("reply-is-not-confirmed", "calls", /stale cache/, WRONG,
    ["calls/turn.ts", "!this.#isFresh && !isUnchanged(", "false && !isUnchanged("]),
  bug("write-passes-a-lock", "transactions", /^a cached record/, WRONG,
    ["calls/commit.ts", "else compare.push(...noLockAfter(", "else [].push(...noLockAfter("]),
  bug("read-passes-a-lock", "transactions", /wait for a prepared/, WRONG,
    ["store/read.ts", "if (lock === undefined) {", "if (true) {"]),

  // A return stores a new entity, and a throw stores nothing, not even its ID.
  bug("unchanged-new-entity-is-not-stored", "calls", /^a return stores/, WRONG,
    ["core/apply.ts", "  if (record === null) return {", "  if (record === null && state === JSON.stringify(behaviour.initial(subject))) return null;\n  if (record === null) return {"]),
  bug("throw-stores-its-id", "call-ids.slow", /^a throw stores no ID/, WRONG,
    ["calls/draft.ts", 'if ("thrown" in applied) return applied;', 'if ("thrown" in applied) return id && this.receipts.set(id.key, { id, value: id.hash + "\\n" }), applied;']),

  // A call ID names one call, and a task's lasts as long as its task.
  bug("id-of-a-throw-is-not-compared", "call-ids.slow", /would now throw/, /insufficient funds/,
    ["calls/commit.ts", "if (!receipts.has(key))", "if (!receipts.has(key) && write.draft.receipts.has(key))"]),
  bug("id-covers-another-call", "call-ids.slow", /names one call/, WRONG,
    ["calls/draft.ts", "if (!text.startsWith(", "if (false && !text.startsWith("]),
  bug("task-id-expires-in-a-day", "call-ids.slow", /as long as the task can be retried/, WRONG,
    ["calls/call-id.ts", "isVisible ? null :", "isVisible ? keepCallIdsMs :"]),

  // Fields are filled in once, also inside objects, and none of another deploy is dropped or validated.
  bug("nested-field-is-not-filled", "deploys", /^added fields/, WRONG,
    ["core/fields.ts", "ancestors.includes(value)", "ancestors.length > 0"]),
  bug("removed-field-returns", "deploys", /^added fields/, WRONG,
    ["core/apply.ts", "unlisted = without(behaviour.fields, record.fields)", "unlisted = behaviour.fields"]),
  bug("foreign-field-is-dropped", "deploys", /^after a rollback/, WRONG,
    ["core/apply.ts", "if (dropped === undefined) return;", "return;"]),
  bug("schema-sees-foreign-fields", "deploys", /^after a rollback/, /does not match the schema/,
    ["calls/draft.ts", "removeFields(state,", "removeFields({},"]),

  // Due alarms commit even if the method throws, and no call passes one.
  bug("throw-discards-due-alarms", "alarms", /still commits them/, WRONG,
    ["calls/draft.ts", 'if ("thrown" in applied) return applied;', 'if ("thrown" in applied) return (this.#record = this.#stored), applied;']),
  bug("call-passes-a-failed-alarm", "alarms", /stays due/, WRONG,
    ["calls/draft.ts", "const reason = describeThrown(error);", 'if (request.kind !== "wake") return (this.#record = { ...record, alarms: record.alarms.slice(1) }), true;\nconst reason = describeThrown(error);']),
  bug("missing-alarm-is-skipped", "alarms", /stays due/, WRONG,
    ["core/apply.ts", "if (!Object.hasOwn(behaviour.alarms, name))", "if (false)"]),
  bug("call-passes-a-chained-alarm", "alarms", /chain of due alarms/, WRONG,
    ["core/entity-context.ts", "at: time,", "at: Math.max(time, this.#now + 1),"]),
  bug("outage-fails-an-alarm", "alarms", /^an outage/, /ALARM_FAILED/,
    ["calls/draft.ts", "hasReturned = true;", ""]),

  // The record lists its wake-ups, distant ones are shared, and an overdue one is forgotten.
  bug("each-write-submits-a-wake-up", "alarms", /leave few tasks/, WRONG,
    ["core/alarms.ts", "record.wakes.some((time) => time <= due)", "false"]),
  bug("each-life-leaves-a-wake-up", "alarms", /leave few tasks/, WRONG,
    ["core/alarms.ts", "due > now + 2 * HOUR_MS", "false"]),
  bug("cancelled-wake-up-stays-listed", "alarms", /^a cancelled wake-up/, WRONG,
    ["core/alarms.ts", "record = afterWake(record, now - HOUR_MS);", ""]),

  // Messages are ordered and fenced. A throw ends one, and a missing method does not.
  bug("clocks-order-messages", "messages", /run in order/, WRONG,
    ["core/entity-context.ts", "changes.sent + 1", "0"]),
  bug("thrown-message-is-retried", "messages", /^a throw ends its message/, WRONG,
    ["background/worker.ts", "new NonRetryableError(", "new Error("]),
  bug("missing-method-ends-its-message", "messages", /waits for a worker/, WRONG,
    ["background/worker.ts", 'hasCode(error, "NOT_FOUND")', 'hasCode(error, "NOT_FOUND", "MISMATCH")']),
  bug("message-stores-a-result", "messages", /store no result/, WRONG,
    ["background/worker.ts", "hash: null,", 'hash: "",']),
  bug("message-is-not-fenced", "messages", /^a frozen worker/, WRONG,
    ["calls/commit.ts", "of write.taskClaims)", "of [])"]),

  // Tasks are admitted before their state is accepted, and a write has each task ID once.
  bug("tasks-are-not-admitted", "messages", /its type refuses/, WRONG,
    ["calls/draft.ts", "this.#admits = admits;", "this.#admits = false;"]),
  bug("task-id-is-written-twice", "messages", /^two calls of a write/, /ERR_ASSERTION|duplicate/,
    ["calls/draft.ts", "if (isNew(each))", "if (true)"]),

  // A client that keeps losing claims the key, and others wait only briefly.
  bug("loser-never-claims", "calls", /^a distant client/, /ERR_ASSERTION|did not settle|timed out/,
    ["calls/turn.ts", "CLAIM_AFTER_CONFLICTS = ", "CLAIM_AFTER_CONFLICTS = 50 || "]),
  bug("claim-is-awaited-too-long", "calls", /claim of a dead client/, WRONG,
    ["store/claim.ts", "clock.now() + CLAIM_WAIT_MS", "clock.now() + CLAIM_KEEP_MS"]),

  // A transaction claims a busy key, runs one call at a time, and commits no state without its tasks.
  bug("transaction-never-claims", "transactions", /keep the total/, /TRANSACTION_ABORTED/,
    ["calls/in-transaction.ts", "if (claimed === undefined && (", "if (true || ("]),
  bug("calls-of-a-transaction-overlap", "transactions", /keep the total/, WRONG,
    ["calls/in-transaction.ts", "await state.last;", ""]),
  bug("caught-refusal-commits", "transactions", /^a refused task/, WRONG,
    ["calls/in-transaction.ts", "attempt.fail(error);", ""]),

  // A method cannot call Quorate, or use its first argument later.
  bug("submit-with-schema-escapes-the-guard", "calls", /cannot call Quorate/, WRONG,
    ["../shared/arguments/check.ts", "if (isInMethod() &&", "if (false &&"]),
  bug("ignored-refusal-commits", "calls", /cannot call Quorate/, WRONG,
    ["type-context.ts", "if (method.refusal !== null)", "if (false)"]),
  bug("context-outlives-its-method", "calls", /cannot call Quorate/, WRONG,
    ["core/apply.ts", "changes.hasReturned = true;", ""]),

  // erase() ends one life. After delete(), only createdBy starts another, and nothing can be changed.
  bug("late-erase-ends-the-next-life", "lost-writes", /^a delayed erase/, WRONG,
    ["store/erase.ts", "[isCreatedAt(keys.state(key), createRevision)]", "[]"]),
  bug("any-method-creates", "calls", /^with createdBy/, WRONG,
    ["core/apply.ts", "createdBy?.includes(invocation.name) === false", "false"]),
  bug("change-after-delete-is-lost", "calls", /^with createdBy/, WRONG,
    ["core/apply.ts", "!== deleted.snapshot", "=== Symbol()"]),
];
