/**
 * Checks the compactions that no client requested, in a run whose history expires and stays within its budget. Such a
 * compaction must spare recent revisions, and those from which an open watch would resume.
 */
import type { History, HistoryChecker, ReferenceHistory, WatchMessage, WatchRecord } from "../history.ts";
import { violation } from "./describe.ts";
import { ReferenceStore } from "./reference-store.ts";

const NAME = "history expiry";

type Compaction = ReferenceHistory["compactions"][number];

export function historyExpiry(ageMs: number): HistoryChecker {
  return {
    name: NAME,
    source: "docs/operating.md, compaction",
    check(history, reference) {
      const store = new ReferenceStore(reference);
      for (const compaction of expiries(history, reference)) {
        const { revision, committed } = compaction;
        const age = committed.at - (store.change(revision)?.committed.at ?? 0);
        if (age * (1 + history.clockDrift) < ageMs)
          return violation(NAME, `revision ${revision - 1} expired after ${Math.round(age)} of ${ageMs} ms`);
        const before = store.compactedBy(committed.order);
        const watch = history.watches.find((candidate) => isOvertaken(candidate, compaction, before, store));
        if (watch !== undefined)
          return violation(NAME, `revision ${revision - 1} expired while a watch of client ${watch.client} needed it`);
      }
      return null;
    },
  };
}

/** Returns the compactions that no client requested, except those committed together with an earlier one. */
function expiries({ calls }: History, { compactions }: ReferenceHistory): Compaction[] {
  const requested = new Set(calls.map(({ request }) => (request.type === "compact" ? request.revision : 0)));
  return compactions.filter(
    ({ revision, committed }, at) =>
      !requested.has(revision) && compactions[at - 1]?.committed.order !== committed.order,
  );
}

/**
 * Returns true if the watch could have resumed before the compaction but not after it.
 * @param before the compacted revision before this compaction
 */
function isOvertaken(watch: WatchRecord, compaction: Compaction, before: number, store: ReferenceStore): boolean {
  const orderOf = (revision: number): number => store.change(revision)?.committed.order ?? 0;
  const [created, ...messages] = watch.messages;
  // The leader may have polled the member before a later watch existed.
  if (created?.type !== "created" || created.timestamp.order > orderOf(compaction.revision)) return false;
  let next = watch.startRevision || created.revision + 1;
  const neededIt = (): boolean => before <= next && next < compaction.revision;
  for (const message of messages) {
    if (message.type === "canceled") return message.compactRevision >= compaction.revision && neededIt();
    // An event counts as sent once it is queued for the client, so each is considered apart from its message.
    for (const revision of revisionsOf(message)) {
      if (orderOf(revision) > compaction.committed.order) return neededIt();
      next = Math.max(next, revision + 1);
    }
  }
  return false;
}

function revisionsOf(message: WatchMessage): number[] {
  return message.type === "events" ? message.events.map(({ kv }) => kv.modRevision) : [message.revision];
}
