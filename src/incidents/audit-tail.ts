/**
 * Reads the end of the transactions' audit log. Its keys never change, so each is read once and kept as a summary, which
 * all visitors with the same client share.
 */
import { readKeys, readNamed } from "../client/kv/multi-read.ts";
import { getOp, prefixEnd } from "../client/kv/requests.ts";
import type { Quorate } from "../index.ts";
import type { ByteString, KeyValue } from "../shared/wire/kv.ts";
import { AUDIT, type AuditEntry, auditEntriesOf, auditKeyAt } from "../transactions/coordinator/records.ts";
import type { CheckContext } from "./context.ts";
import { withoutTimeoutAdvice } from "./outage.ts";

/** One participant's attempts in a batch. */
export interface Share {
  committed: number;
  failures: number;
  /** It has voted yes, or took part without fault in an attempt that another participant failed. */
  hasWorked: boolean;
  /** The duration of its longest failed attempt. */
  longestMs: number;
  error: string;
  refusals: number;
  refusal: string;
}

/** The attempts that one process has finished in about a second. */
export interface Batch {
  /** Orders the batches, whatever the writers' clocks say. */
  readonly revision: number;
  /** Unix time, ms. */
  readonly at: number;
  readonly committed: number;
  readonly aborted: number;
  readonly unknown: number;
  /** The aborts that name no participant. */
  readonly unattributed: number;
  readonly participants: ReadonlyMap<string, Share>;
}

export interface Tail {
  /** In the order in which they were written. Those before `since` are only a sample. */
  readonly batches: readonly Batch[];
  /** Every batch from this Unix time on was read. */
  readonly since: number;
}

interface Memory {
  readonly batches: Map<ByteString, Batch>;
  last?: { readonly at: number; readonly revision: number; readonly since: number };
}

export const TAIL_MS = 900_000;
/** A refresh lists the longest of these periods that has at most `MAX_LISTED` keys. etcd would load the whole log to sort it. */
const PERIODS_MS = [TAIL_MS, 300_000, 120_000, 30_000, 5_000];
const MAX_LISTED = 600;
/** A refresh stops after this many bytes, and the next one continues. */
const MAX_BYTES = 2_000_000;
const FIRST_PAGE = 4;
const MAX_PAGE = 64;
const FRESH_MS = 1_000;
const MAX_BATCHES = 2_000;
const MAX_PARTICIPANTS = 50;
const MAX_NAME = 60;
const MAX_ERROR = 200;
const NO_SHARE: Share = {
  committed: 0,
  failures: 0,
  hasWorked: false,
  longestMs: 0,
  error: "",
  refusals: 0,
  refusal: "",
};

const memories = new WeakMap<Quorate, Memory>();

export async function readAuditTail(context: CheckContext): Promise<Tail> {
  const { q } = context;
  const memory: Memory = memories.get(q) ?? { batches: new Map() };
  memories.set(q, memory);
  const now = q.store.clock.wallClock();
  if (memory.last === undefined || Math.abs(now - memory.last.at) >= FRESH_MS) await refresh(memory, now, context);
  const ordered = [...memory.batches].sort(([, a], [, b]) => a.revision - b.revision);
  let since = Math.max(memory.last?.since ?? now, now - TAIL_MS);
  const batches = ordered.flatMap(([key, batch], index) => {
    if (batch.at >= now - TAIL_MS && index >= ordered.length - MAX_BATCHES) return [batch];
    memory.batches.delete(key);
    since = Math.max(since, batch.at + 1);
    return [];
  });
  if (memory.last !== undefined) memory.last = { ...memory.last, since };
  return { batches, since };
}

async function refresh(memory: Memory, now: number, { q, call }: CheckContext): Promise<void> {
  const { batches, last } = memory;
  const range = { rangeEnd: prefixEnd(AUDIT) };
  const starts = PERIODS_MS.map((ms) => Math.max(0, now - ms));
  const counting = starts.map((at) => getOp(auditKeyAt(at), { ...range, countOnly: true, maxCount: MAX_LISTED + 1 }));
  const { counts } = await readNamed(q.store, { counts: counting }, call);
  const start = starts.at(counts.findIndex(({ count }) => count <= MAX_LISTED)) ?? now;
  const listing = getOp(auditKeyAt(start), { ...range, keysOnly: true, limit: MAX_LISTED, maxCount: 0 });
  const { listed, revision } = await readNamed(q.store, { listed: listing }, call);

  const unread = listed.kvs.filter(({ key }) => !batches.has(key)).sort((a, b) => b.modRevision - a.modRevision);
  let [bytes, largest, pageSize] = [0, 1, FIRST_PAGE];
  while (unread.length > 0 && bytes < MAX_BYTES) {
    const keys = unread.splice(0, pageSize).map(({ key }) => key);
    for (const kv of (await readKeys(q.store, keys, call)).values()) {
      bytes += kv.value.length;
      largest = Math.max(largest, kv.value.length);
      // The writer's clock may differ, but a key with a later revision was written after the last refresh.
      const earliest = last !== undefined && kv.modRevision > last.revision ? last.at : 0;
      batches.set(kv.key, summarize(kv, Math.min(now, Math.max(earliest, timeOf(kv.key)))));
    }
    pageSize = Math.max(1, Math.min(4 * pageSize, MAX_PAGE, Math.floor((MAX_BYTES - bytes) / largest)));
  }

  const complete = Math.min(now, Math.max(listed.more ? now : start, ...unread.map(({ key }) => timeOf(key) + 1)));
  const continues = last !== undefined && complete <= last.at - FRESH_MS;
  memory.last = { at: now, revision, since: continues ? Math.min(last.since, complete) : complete };
}

function timeOf(key: ByteString): number {
  return Number.parseInt(key.slice(AUDIT.length), 10) || 0;
}

function summarize(kv: KeyValue, at: number): Batch {
  const counts = { committed: 0, aborted: 0, unknown: 0, unattributed: 0 };
  const participants = new Map<string, Share>();
  for (const { outcome, votes, failed, errors, refused, tookMs, note } of attemptsOf(kv)) {
    const culprits = Array.isArray(failed) ? failed : [];
    counts[outcome] += 1;
    if (outcome === "aborted" && culprits.length === 0) counts.unattributed += 1;
    for (const name of new Set([...culprits, ...Object.keys(votes ?? {})])) {
      if (typeof name !== "string" || name.length > MAX_NAME) continue;
      if (!participants.has(name) && participants.size === MAX_PARTICIPANTS) continue;
      const share = participants.get(name) ?? { ...NO_SHARE };
      participants.set(name, share);
      if (outcome === "committed") share.committed += 1;
      if (typeof refused?.[name] === "string") {
        share.refusals += 1;
        share.refusal = shortened(refused[name]);
      }
      if (culprits.includes(name)) {
        share.failures += 1;
        share.longestMs = Math.max(share.longestMs, tookMs ?? 0);
        share.error = shortened(errors?.[name]) || shortened(note);
      } else {
        const vote = votes[name];
        share.hasWorked ||= outcome === "committed" || culprits.length > 0 || vote === "yes" || vote === "readOnly";
      }
    }
  }
  return { revision: kv.modRevision, at, ...counts, participants };
}

function shortened(text: unknown): string {
  const whole = typeof text === "string" ? withoutTimeoutAdvice(text) : "";
  // A slice alone would keep the whole text in memory.
  return Buffer.from(whole.length > MAX_ERROR ? `${whole.slice(0, MAX_ERROR - 1)}…` : whole).toString();
}

/** Leaves out the entries without a duration. They record a later decision, often of an attempt that has an entry already. */
function attemptsOf(kv: KeyValue): readonly AuditEntry[] {
  try {
    return auditEntriesOf(kv).filter(
      ({ outcome, tookMs }) => typeof tookMs === "number" && ["committed", "aborted", "unknown"].includes(outcome),
    );
  } catch {
    // The value was not written by a coordinator.
    return [];
  }
}
