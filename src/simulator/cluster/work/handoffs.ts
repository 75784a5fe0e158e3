import { messageIdOf } from "../../../client/work/queue/store/layout.ts";
import type { Coverage } from "../coverage.ts";
import type { ReferenceHistory } from "../history.ts";

type Change = ReferenceHistory["changes"][number];

export const HANDOFF_COUNTER = "queue message handed off";
export const EAGER_START_COUNTER = "task started eagerly";
export const RESUME_CLAIM_COUNTER = "task claimed by its resumption";
/** A consumer's inbox key: see `Layout.inbox`. */
const INBOX = /^queue\/[^/]+\/\/f\/m\//;

/** Counts the messages that a sender claimed for a waiting consumer. */
export function countHandoffs({ changes }: ReferenceHistory, coverage: Coverage): void {
  const handoffs = changes
    .flatMap(({ events }) => events)
    .filter(({ type, kv }) => type === "put" && INBOX.test(kv.key));
  coverage.track(HANDOFF_COUNTER, () => handoffs.length);
}

/** Counts the new tasks that were stored and claimed in one revision, without a consumer's inbox. */
export function countEagerStarts({ changes }: ReferenceHistory, coverage: Coverage): void {
  const starts = changes.filter(
    (change) =>
      idsIn(change, "put", "f/m").length === 0 &&
      claimedAtOnce(change).some((id) => !idsIn(change, "delete", "d").includes(id)),
  );
  coverage.track(EAGER_START_COUNTER, () => starts.length);
}

/** Counts the tasks that left their delay and were claimed in one revision. */
export function countResumeClaims({ changes }: ReferenceHistory, coverage: Coverage): void {
  const ids = changes.flatMap((change) =>
    claimedAtOnce(change).filter((id) => idsIn(change, "delete", "d").includes(id)),
  );
  coverage.track(RESUME_CLAIM_COUNTER, () => ids.length);
}

function claimedAtOnce(change: Change): string[] {
  return idsIn(change, "put", "c").filter((id) => idsIn(change, "put", "m").includes(id));
}

/** Returns the message IDs in the keys of one kind that a revision has changed in any task type. */
function idsIn({ events }: Change, wanted: "put" | "delete", kind: string): string[] {
  return events
    .filter(({ type, kv }) => type === wanted && kv.key.startsWith("task/") && kv.key.includes(`//${kind}/`))
    .map(({ kv }) => messageIdOf(kv.key));
}
