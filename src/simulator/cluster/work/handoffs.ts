import { messageIdOf } from "../../../client/work/queue/store/layout.ts";
import type { Coverage } from "../coverage.ts";
import type { ReferenceHistory } from "../history.ts";

export const HANDOFF_COUNTER = "queue message handed off";
export const EAGER_START_COUNTER = "task started eagerly";
/** A consumer's inbox key: see `Layout.inbox`. */
const INBOX = /^queue\/[^/]+\/\/f\/m\//;

/** Counts the messages that a sender claimed for a waiting consumer. */
export function countHandoffs({ changes }: ReferenceHistory, coverage: Coverage): void {
  const handoffs = changes
    .flatMap(({ events }) => events)
    .filter(({ type, kv }) => type === "put" && INBOX.test(kv.key));
  coverage.track(HANDOFF_COUNTER, () => handoffs.length);
}

/** Counts the tasks that were stored and claimed in one revision, without a consumer's inbox. */
export function countEagerStarts({ changes }: ReferenceHistory, coverage: Coverage): void {
  const starts = changes.filter(({ events }) => {
    const keys = events.filter(({ type, kv }) => type === "put" && kv.key.startsWith("task/")).map(({ kv }) => kv.key);
    const idsIn = (kind: string): string[] => keys.filter((key) => key.includes(`//${kind}/`)).map(messageIdOf);
    return idsIn("f/m").length === 0 && idsIn("c").some((id) => idsIn("m").includes(id));
  });
  coverage.track(EAGER_START_COUNTER, () => starts.length);
}
