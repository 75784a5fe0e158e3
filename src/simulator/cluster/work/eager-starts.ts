import { DEFAULT_PRIORITY } from "../../../work/queue/store/send-options.ts";
import { messageIdOf } from "../../../work/storage/layout.ts";
import type { Coverage } from "../coverage.ts";
import type { CommittedChange, ReferenceHistory } from "../history.ts";

type Change = Pick<CommittedChange, "events">;

export const EAGER_START_COUNTER = "task started eagerly";
export const EAGER_CASE_COUNTERS = {
  concurrent: "eager start beside another",
  prioritized: "eager start with a priority",
  backlog: "eager start beside a backlog",
} as const;

/** Counts the new tasks that were stored and claimed in one revision. */
export function countEagerStarts({ changes }: ReferenceHistory, coverage: Coverage): void {
  for (const [name, count] of eagerStartsIn(changes)) coverage.track(name, () => count);
}

/** Returns the value of `EAGER_START_COUNTER`, and of each of `EAGER_CASE_COUNTERS`. */
export function eagerStartsIn(changes: readonly Change[]): ReadonlyMap<string, number> {
  const { concurrent, prioritized, backlog } = EAGER_CASE_COUNTERS;
  const counts = new Map([EAGER_START_COUNTER, concurrent, prioritized, backlog].map((name) => [name, 0]));
  const add = (name: string, count: number): unknown => counts.set(name, (counts.get(name) ?? 0) + count);
  // The key of each ready or delayed message, and the IDs of the claimed ones.
  const [stored, claimed] = [new Set<string>(), new Set<string>()];
  for (const change of changes) {
    const keys = keysIn(change, "put", "m");
    const ids = claimedAtOnce(change);
    const started = keys.filter((key) => ids.includes(messageIdOf(key)));
    for (const key of started) {
      const prefix = key.slice(0, key.indexOf("//m/") + 2);
      add(EAGER_START_COUNTER, 1);
      add(concurrent, Number(started.length > 1));
      add(prioritized, Number(key.split("/").at(-2) !== `${DEFAULT_PRIORITY}`));
      add(backlog, Number([...stored].some((other) => other.startsWith(prefix) && !claimed.has(messageIdOf(other)))));
    }
    for (const kind of ["m", "d"]) {
      for (const key of keysIn(change, "delete", kind)) stored.delete(key);
      for (const key of keysIn(change, "put", kind)) stored.add(key);
    }
    for (const id of idsIn(change, "delete", "c")) claimed.delete(id);
    for (const id of idsIn(change, "put", "c")) claimed.add(id);
  }
  return counts;
}

function claimedAtOnce(change: Change): string[] {
  return idsIn(change, "put", "c").filter((id) => idsIn(change, "put", "m").includes(id));
}

function idsIn(change: Change, wanted: "put" | "delete", kind: string): string[] {
  return keysIn(change, wanted, kind).map(messageIdOf);
}

/** Returns the keys of one kind that a revision has changed in any task type. */
function keysIn({ events }: Change, wanted: "put" | "delete", kind: string): string[] {
  return events
    .filter(({ type, kv }) => type === wanted && kv.key.startsWith("task/") && kv.key.includes(`//${kind}/`))
    .map(({ kv }) => kv.key);
}
