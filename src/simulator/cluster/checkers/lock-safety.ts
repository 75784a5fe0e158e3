/**
 * Checks locks that consist of a key attached to a lease. The client that creates the key holds the lock until the key
 * is deleted. The key's create revision is the fencing token, which a guarded resource requires with every write,
 * because a holder may not know that its lease has expired (Kleppmann 2016).
 *
 * - Fencing tokens increase with each grant, and the lock is granted only after the previous holder's key was deleted.
 * - A resource that rejects tokens lower than the highest it has seen never accepts a write from an older holder after
 *   a write from a newer one.
 * - Each token belongs to one client, and is the revision at which the lock key was created. The key is the lock's
 *   name.
 */

import { type ByteString, CompareResult, CompareTarget } from "../../../shared/wire/kv.ts";
import type { Call, GuardedWrite, History, HistoryChecker, ReferenceHistory, Violation } from "../history.ts";
import { isSuccessfulKv, type SuccessfulKvCall } from "./client-calls.ts";
import { alignedTable, callTable, callText, quoted, violation } from "./describe.ts";

const NAME = "lock safety";

export const lockSafety: HistoryChecker = {
  name: NAME,
  source: "Burrows 2006, Chubby: sequencers; Kleppmann 2016, fencing tokens; etcd's concurrency.Mutex",
  check(history, reference) {
    return checkGrants(history, reference) ?? checkGuardedWrites(history, reference);
  },
};

/** A transaction that created a lock's key. */
interface Grant {
  readonly call: SuccessfulKvCall;
  readonly fence: number;
}

function checkGrants({ calls }: History, reference: ReferenceHistory): Violation | null {
  const grants = new Map<ByteString, Grant[]>();
  for (const call of calls) {
    const lock = grantedLock(call);
    if (lock === null || !isSuccessfulKv(call)) continue;
    grants.set(lock, [...(grants.get(lock) ?? []), { call, fence: call.outcome.revision }]);
  }
  for (const [lock, lockGrants] of grants) {
    const found = checkLock(lock, lockGrants, reference);
    if (found !== null) return found;
  }
  return null;
}

/**
 * Returns the lock key if the call is a transaction that checked that a key did not exist, and then created it with a
 * lease. Otherwise returns null.
 */
function grantedLock({ request, outcome }: Call): ByteString | null {
  if (request.type !== "txn" || outcome?.type !== "succeeded") return null;
  if (outcome.result.type !== "txn" || !outcome.result.result.succeeded) return null;
  const { compare, success } = request.request;
  for (const op of success) {
    if (op.type !== "put" || op.request.lease === 0n) continue;
    const { key } = op.request;
    const isLock = compare.some(
      (one) =>
        one.key === key &&
        one.rangeEnd === "" &&
        one.result === CompareResult.equal &&
        ((one.target === CompareTarget.version && one.version === 0) ||
          (one.target === CompareTarget.create && one.createRevision === 0)),
    );
    if (isLock) return key;
  }
  return null;
}

function checkLock(lock: ByteString, grants: readonly Grant[], reference: ReferenceHistory): Violation | null {
  const byFence = [...grants].sort((a, b) => a.fence - b.fence);
  for (const [at, { call, fence }] of byFence.entries()) {
    const created = reference.changes[fence - 2]?.events.some(
      ({ type, kv }) => type === "put" && kv.key === lock && kv.createRevision === fence,
    );
    if (created !== true) {
      const sentence = `${callText(call)} was granted lock ${quoted(lock)} with fence ${fence}`;
      return violation(NAME, `${sentence}, but the log does not create its key at that revision`, callTable([call]));
    }
    const before = byFence[at - 1];
    if (before === undefined) continue;
    const both = `lock ${quoted(lock)} was granted to ${callText(before.call)} and to ${callText(call)}`;
    if (before.fence === fence) return violation(NAME, `${both} with fence ${fence}`, callTable([before.call, call]));
    const isFree = reference.changes
      .slice(before.fence - 1, fence - 2)
      .some(({ events }) => events.some(({ type, kv }) => type === "delete" && kv.key === lock));
    if (!isFree) {
      const sentence = `${both}, with fences ${before.fence} and ${fence}, but was not free in between`;
      return violation(NAME, sentence, callTable([before.call, call]));
    }
    const later = byFence.slice(0, at).find((other) => call.returned.order < other.call.invoked.order);
    if (later === undefined) continue;
    const sentence = `the fence of lock ${quoted(lock)} fell from ${fence} to ${later.fence}`;
    return violation(NAME, sentence, callTable([call, later.call]));
  }
  return null;
}

function checkGuardedWrites({ guardedWrites }: History, reference: ReferenceHistory): Violation | null {
  const byLock = new Map<string, GuardedWrite[]>();
  for (const write of guardedWrites) byLock.set(write.lock, [...(byLock.get(write.lock) ?? []), write]);
  for (const [lock, writes] of byLock) {
    writes.sort((a, b) => a.timestamp.order - b.timestamp.order);
    const owners = new Map<number, number>();
    let newest = 0;
    for (const [at, write] of writes.entries()) {
      const problem = checkWrite(write, newest, owners, reference);
      if (problem !== null) {
        const sentence = `the resource of lock ${quoted(lock)} ${problem}`;
        return violation(NAME, sentence, writeTable(writes.slice(Math.max(0, at - 9), at + 1)));
      }
      owners.set(write.fence, write.client);
      newest = Math.max(newest, write.fence);
    }
  }
  return null;
}

function checkWrite(
  { lock, client, fence, accepted }: GuardedWrite,
  newest: number,
  owners: ReadonlyMap<number, number>,
  reference: ReferenceHistory,
): string | null {
  const description = `a write of client ${client} with fence ${fence}`;
  const owner = owners.get(fence);
  if (owner !== undefined && owner !== client) return `saw ${description}, which is the fence of client ${owner}`;
  const creates = (key: ByteString): boolean =>
    reference.changes[fence - 2]?.events.some(({ kv }) => kv.key === key && kv.createRevision === fence) === true;
  if (!creates(lock)) return `saw ${description}, but the lock's key was not created at revision ${fence}`;
  if (accepted && fence < newest) return `accepted ${description} after one with fence ${newest}`;
  if (!accepted && fence >= newest) return `refused ${description}, though it had seen none greater than ${newest}`;
  return null;
}

function writeTable(writes: readonly GuardedWrite[]): string[] {
  return alignedTable(
    writes.map(({ timestamp, client, fence, accepted }) => [
      `${timestamp.at} ms`,
      `client ${client}`,
      `fence ${fence}`,
      accepted ? "accepted" : "refused",
    ]),
  );
}
