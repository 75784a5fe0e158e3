/**
 * Mutations that corrupt a valid history. Each makes one random change, and returns null if it finds nothing to change.
 */
import type { SeededRandom } from "../../../../server/consensus/random.ts";
import type { KeyValue, RangeResult } from "../../../../shared/wire/kv.ts";
import type { Call, Outcome } from "../../history.ts";
import { hasChanged, isSerializable, isSuccessfulKv, isUnknown, type SuccessfulKvCall } from "../client-calls.ts";
import type { RandomHistory } from "./random-history.ts";

type SuccessfulOutcome = Extract<Outcome, { type: "succeeded" }>;

export type Mutation = (history: RandomHistory, random: SeededRandom) => RandomHistory | null;

/** Returns the history with `call` replaced by `changed`, or removed if `changed` is null. */
function withCall({ history, reference }: RandomHistory, call: Call, changed: Call | null): RandomHistory {
  const calls = history.calls.flatMap((other) => (other !== call ? [other] : changed === null ? [] : [changed]));
  return { history: { ...history, calls }, reference };
}

function withResponse(
  history: RandomHistory,
  call: SuccessfulKvCall,
  change: Partial<SuccessfulOutcome>,
): RandomHistory {
  return withCall(history, call, { ...call, outcome: { ...call.outcome, ...change } });
}

function pick<T>(from: readonly T[], random: SeededRandom): T | null {
  return from[random.below(Math.max(1, from.length))] ?? null;
}

function successfulCalls(
  { history }: RandomHistory,
  predicate: (call: SuccessfulKvCall) => boolean,
): SuccessfulKvCall[] {
  return history.calls.filter(isSuccessfulKv).filter((call) => !isSerializable(call.request) && predicate(call));
}

/** Returns the linearizable range reads that returned at least one key with its value. */
function reads(history: RandomHistory): SuccessfulKvCall[] {
  return successfulCalls(history, ({ request, outcome: { result } }) => {
    return (
      request.type === "range" && !request.request.keysOnly && result.type === "range" && result.result.kvs.length > 0
    );
  });
}

function withRange(
  history: RandomHistory,
  call: SuccessfulKvCall,
  change: (range: RangeResult) => RangeResult,
): RandomHistory {
  const { result } = call.outcome;
  return result.type === "range"
    ? withResponse(history, call, { result: { type: "range", result: change(result.result) } })
    : history;
}

function withFirstKv(history: RandomHistory, random: SeededRandom, change: Partial<KeyValue>): RandomHistory | null {
  const call = pick(reads(history), random);
  if (call === null) return null;
  return withRange(history, call, (range) => ({
    ...range,
    kvs: range.kvs.map((kv, at) => (at === 0 ? { ...kv, ...change } : kv)),
  }));
}

/** Mutations of responses that the linearizability checker must detect. */
export const responseMutations: Readonly<Record<string, Mutation>> = {
  "a value that was never written": (history, random) => withFirstKv(history, random, { value: "from nowhere" }),
  "a version number that is too high": (history, random) => withFirstKv(history, random, { version: 1_000 }),
  "a create revision that is too low": (history, random) => withFirstKv(history, random, { createRevision: 1 }),
  "a key missing from a response": (history, random) => {
    const call = pick(reads(history), random);
    if (call === null) return null;
    return withRange(history, call, (range) => ({ ...range, kvs: range.kvs.slice(1), count: range.count - 1 }));
  },
  "a count that is too high": (history, random) => {
    const call = pick(reads(history), random);
    return call && withRange(history, call, (range) => ({ ...range, count: range.count + 1 }));
  },
  "two writes with the same revision": (history, random) => {
    const [first, second] = successfulCalls(history, ({ outcome }) => hasChanged(outcome.result)).slice(
      random.below(5),
    );
    if (first === undefined || second === undefined) return null;
    return withResponse(history, second, { revision: first.outcome.revision });
  },
  "a read with a stale header revision": (history, random) => {
    const [first] = successfulCalls(history, () => true);
    const call = pick(reads(history).slice(-10), random);
    if (first === undefined || call === null || call.outcome.revision < first.outcome.revision + 10) return null;
    return withResponse(history, call, { revision: first.outcome.revision });
  },
  "a delete that reports one key too many": (history, random) => {
    const call = pick(
      successfulCalls(history, ({ outcome }) => outcome.result.type === "deleteRange"),
      random,
    );
    if (call === null || call.outcome.result.type !== "deleteRange") return null;
    const { result } = call.outcome.result;
    return withResponse(history, call, {
      result: { type: "deleteRange", result: { ...result, deleted: result.deleted + 1 } },
    });
  },
  "a transaction that took the other branch": (history, random) => {
    const call = pick(
      successfulCalls(history, ({ request, outcome }) => {
        if (request.type !== "txn" || outcome.result.type !== "txn" || request.request.compare.length === 0)
          return false;
        return request.request.success.length === 0 && request.request.failure.length === 0;
      }),
      random,
    );
    if (call === null || call.outcome.result.type !== "txn") return null;
    const { result } = call.outcome.result;
    return withResponse(history, call, {
      result: { type: "txn", result: { ...result, succeeded: !result.succeeded } },
    });
  },
  "two swapped responses": (history, random) => {
    const calls = reads(history);
    const one = pick(calls, random);
    const other =
      one &&
      pick(
        calls.filter((call) => !hasSameKvs(call, one)),
        random,
      );
    if (one === null || other === null) return null;
    const first = withResponse(history, one, { result: other.outcome.result });
    return withResponse(first, other, { result: one.outcome.result });
  },
  "an observed write that no call made": (history, random) => {
    const read = pick(reads(history), random);
    if (read === null || read.outcome.result.type !== "range") return null;
    const [kv] = read.outcome.result.result.kvs;
    const writer = history.history.calls.find(
      (call) =>
        call.outcome?.type === "succeeded" &&
        hasChanged(call.outcome.result) &&
        call.outcome.revision === kv?.modRevision,
    );
    return writer === undefined ? null : withCall(history, writer, null);
  },
  "an observed write that was reported as rejected": (history, random) => {
    const read = pick(reads(history), random);
    if (read === null || read.outcome.result.type !== "range") return null;
    const [kv] = read.outcome.result.result.kvs;
    const writer = history.history.calls.find(
      (call) =>
        call.outcome?.type === "succeeded" &&
        hasChanged(call.outcome.result) &&
        call.outcome.revision === kv?.modRevision,
    );
    if (writer === undefined) return null;
    return withCall(history, writer, { ...writer, outcome: { type: "refused", code: 8, message: "no space" } });
  },
};

/**
 * Small mutations that may leave the history linearizable. For example, the changed response may be explained by a call
 * with an unknown outcome taking effect at a different point.
 */
export const subtleMutations: readonly Mutation[] = [
  (history, random) => shiftKv(history, random, "version", 1),
  (history, random) => shiftKv(history, random, "version", -1),
  (history, random) => shiftKv(history, random, "modRevision", 1),
  (history, random) => shiftKv(history, random, "modRevision", -1),
  (history, random) => shiftKv(history, random, "createRevision", 1),
  (history, random) => shiftKv(history, random, "createRevision", -1),
  (history, random) => shiftRevision(history, random, 1),
  (history, random) => shiftRevision(history, random, -1),
  (history, random) => {
    const call = pick(
      successfulCalls(history, () => true),
      random,
    );
    return call && withCall(history, call, { ...call, outcome: { type: "unknown", message: "timed out" } });
  },
  (history, random) => {
    const call = pick(history.history.calls.filter(isUnknown), random);
    return call && withCall(history, call, null);
  },
];

function shiftKv(
  history: RandomHistory,
  random: SeededRandom,
  field: "version" | "modRevision" | "createRevision",
  by: number,
): RandomHistory | null {
  const call = pick(reads(history), random);
  if (call === null) return null;
  return withRange(history, call, (range) => ({
    ...range,
    kvs: range.kvs.map((kv, at) => (at === 0 ? { ...kv, [field]: kv[field] + by } : kv)),
  }));
}

function shiftRevision(history: RandomHistory, random: SeededRandom, by: number): RandomHistory | null {
  const call = pick(
    successfulCalls(history, ({ request }) => request.type !== "txn"),
    random,
  );
  return call && withResponse(history, call, { revision: call.outcome.revision + by });
}

function hasSameKvs(a: SuccessfulKvCall, b: SuccessfulKvCall): boolean {
  return JSON.stringify(a.outcome.result, bigintReplacer) === JSON.stringify(b.outcome.result, bigintReplacer);
}

function bigintReplacer(_: string, value: unknown): unknown {
  return typeof value === "bigint" ? String(value) : value;
}
