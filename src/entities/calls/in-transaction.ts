/**
 * Runs calls inside one attempt of a distributed transaction. A record is then an ordinary key of that store's branch, which
 * locks it when it prepares, and a method's tasks are the transaction's submissions.
 */
import type { Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { getOp } from "../../client/kv/requests.ts";
import type { Staging, TransactionAttempt, TransactionKeys } from "../../client/kv/staging.ts";
import { currentTrace } from "../../shared/tracing/context.ts";
import { byteStringOfText, textOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { dueAlarm } from "../core/alarms.ts";
import { describeEntity, withSubject } from "../core/errors.ts";
import { timeOf } from "../core/record.ts";
import { CLAIM_KEEP_MS, Claim } from "../store/claim.ts";
import { readPatiently } from "../store/read.ts";
import { refuseIfSpread } from "../store/snapshot.ts";
import type { EntityTypeContext } from "../type-context.ts";
import { type Call, describeRequest, type Outcome, type Reply, type Request } from "./call.ts";
import { Draft } from "./draft.ts";
import type { Executor } from "./executor.ts";

/** A key that was written this recently would probably change again before the commit. */
const BUSY_MS = 1_000;

/** One entity type in one attempt. */
export interface Joined {
  readonly type: EntityTypeContext;
  readonly executor: Executor;
  readonly staging: Staging;
  readonly keys: TransactionKeys;
  readonly attempt: TransactionAttempt;
}

interface AttemptState {
  /** Calls run one at a time, because each reads what the one before it has buffered. */
  last: Promise<unknown>;
  readonly usedKeys: Map<Store, Set<ByteString>>;
}

const attempts = new WeakMap<TransactionAttempt, AttemptState>();

export function runInTransaction(joined: Joined, key: string, request: Request): Promise<Reply> {
  const { type, staging, attempt } = joined;
  const state = attempts.get(attempt) ?? { last: Promise.resolve(), usedKeys: new Map() };
  attempts.set(attempt, state);
  const call: Call = { type, request, inTrace: currentTrace(), repeatedAlarms: 0 };
  const reply = staging.run(async () => {
    await state.last;
    const used = state.usedKeys.get(type.store) ?? new Set();
    state.usedKeys.set(type.store, used);
    const stateKey = type.state.keys.state(key);
    if (!used.has(stateKey)) await beforeFirstUse(joined, key, request);
    used.add(stateKey);
    for (;;) {
      const outcome = await buffer(joined, key, call);
      if (outcome !== null && "error" in outcome) throw outcome.error;
      if (outcome !== null) return outcome;
    }
  });
  state.last = reply.catch(() => undefined);
  return reply;
}

/** Commits the due alarms, which must not depend on the transaction or use its limits, and claims a busy key. */
async function beforeFirstUse({ type, executor, attempt }: Joined, key: string, request: Request): Promise<void> {
  const { state, store, codec } = type;
  const subject = describeEntity(type.name, key);
  using ctx = new OperationContext(store.clock, { signal: attempt.signal, label: describeRequest(subject, request) });
  const claim = new Claim(state, key);
  const found = await readPatiently(state, [getOp(state.keys.state(key)), getOp(claim.key)], ctx);
  const [stored, claimed] = [found.kvs[0]?.[0], found.kvs[1]?.[0]];
  const record = stored === undefined ? null : codec.readRecord(stored.value, subject);
  type.checkMarks(found);
  await type.beforeWrite();
  const now = timeOf(record, store.clock.wallClock());
  if (dueAlarm(record, now) !== undefined) {
    // The transaction's own run of the alarms finds any failure again, and names the method.
    await executor.run(type, key, { kind: "alarms" }, ctx).catch(() => ctx.throwIfDone());
  }
  if (claimed === undefined && (record === null || record.now < now - BUSY_MS)) return;
  attempt.onEnd(() => claim.release());
  // The transaction is safe without the claim, and reports a failure of the store itself.
  await claim.take(claimed, ctx).catch((error: unknown) => {
    if (hasCode(error, "LEASE_NOT_FOUND")) state.retireLease(CLAIM_KEEP_MS);
    ctx.throwIfDone();
  });
}

/** Returns null if only some of the due alarms have run. */
async function buffer({ type, staging, keys, attempt }: Joined, key: string, call: Call): Promise<Outcome | null> {
  const stateKey = textOf(type.state.keys.state(key));
  const entry = await keys.get(stateKey);
  const draft = new Draft(type, key, entry === null ? undefined : byteStringOfText(entry.value), false);
  if (entry === null)
    refuseIfSpread({ isSpread: (await keys.get(textOf(type.state.keys.layout))) !== null }, draft.subject);
  const outcome = await draft.apply(call);
  call.repeatedAlarms += draft.repeatedAlarms;
  if (draft.isChanged) {
    const value = await draft.finish();
    await (value === null ? keys.delete(stateKey) : keys.put(stateKey, textOf(value)));
  }
  try {
    for (const { write, destination, admit, part } of draft.effects)
      await staging.add(write, destination, {}, admit, part);
  } catch (cause) {
    // The callback may catch this, and must not commit the state without its tasks.
    const error = withSubject(describeRequest(draft.subject, call.request), cause);
    attempt.fail(error);
    throw error;
  }
  type.services.overdue.afterWrite(type.name, draft);
  return outcome;
}
