import type { Coverage } from "../coverage.ts";
import type { ReferenceHistory } from "../history.ts";

export const HANDOFF_COUNTER = "queue message handed off";
/** A consumer's inbox key: see `Layout.inbox`. */
const INBOX = /^queue\/[^/]+\/\/f\/m\//;

/** Counts the messages that a sender claimed for a waiting consumer. */
export function countHandoffs({ changes }: ReferenceHistory, coverage: Coverage): void {
  const handoffs = changes
    .flatMap(({ events }) => events)
    .filter(({ type, kv }) => type === "put" && INBOX.test(kv.key));
  coverage.track(HANDOFF_COUNTER, () => handoffs.length);
}
