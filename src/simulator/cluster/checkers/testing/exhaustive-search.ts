/**
 * Checks linearizability by brute force. Tries every order of the calls that is consistent with real time, with and
 * without each call whose outcome is unknown, at every revision that it could have used. Practical only for a few
 * calls.
 */
import { isDeepStrictEqual } from "node:util";
import type { Call } from "../../history.ts";
import { isKvRequest, isSuccessfulKv, isUnknown, type KvRequest } from "../client-calls.ts";
import { PlainStore } from "./plain-store.ts";

/** An applied request, and the store's revision before it. */
interface AppliedRequest {
  readonly request: KvRequest;
  readonly before: number;
}

export function existsOrder(calls: readonly Call[]): boolean {
  const remaining = calls.filter((call) => isSuccessfulKv(call) || isUnknown(call));
  const newest = Math.max(1, ...remaining.map(({ outcome }) => (outcome?.type === "succeeded" ? outcome.revision : 1)));
  return tryAll(remaining, [], newest);
}

function tryAll(remaining: readonly Call[], prefix: readonly AppliedRequest[], newest: number): boolean {
  const successful = remaining.filter(isSuccessfulKv);
  if (successful.length === 0) return true;
  const firstReturn = Math.min(...successful.map(({ returned }) => returned.order));
  return remaining.some((next) => {
    const { request } = next;
    if (next.invoked.order > firstReturn || !isKvRequest(request)) return false;
    const rest = remaining.filter((other) => other !== next);
    for (let before = replay(prefix).revision; before <= newest; before++) {
      const all = [...prefix, { request, before }];
      if (isSuccessfulKv(next) ? !matchesResponse(prefix, next, before) : !isPossible(prefix, request, before))
        continue;
      if (tryAll(rest, all, newest)) return true;
    }
    return false;
  });
}

function replay(prefix: readonly AppliedRequest[]): PlainStore {
  const store = new PlainStore();
  for (const { request, before } of prefix) {
    store.skipTo(before);
    store.apply(request);
  }
  return store;
}

function isPossible(prefix: readonly AppliedRequest[], request: KvRequest, before: number): boolean {
  const store = replay(prefix);
  store.skipTo(before);
  return store.apply(request) !== null;
}

function matchesResponse(prefix: readonly AppliedRequest[], { request, outcome }: Call, before: number): boolean {
  if (outcome?.type !== "succeeded" || !isKvRequest(request)) return false;
  const store = replay(prefix);
  store.skipTo(before);
  const applied = store.apply(request);
  if (applied === null || applied.revision !== outcome.revision) return false;
  return isDeepStrictEqual(applied.result, outcome.result);
}
