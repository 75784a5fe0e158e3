/** Reads the revisions by which an action can tell that its subject is still as it was shown. */

import { prefixEnd, rangeRequest } from "../../client/kv/requests.ts";
import type { DeadLetters } from "../queue/dead-letters.ts";
import type { Operator } from "./operator.ts";

/** Reads a key of the type, because the user may have no permission for others. */
export async function revisionOfType(type: string, { q, call }: Operator): Promise<number> {
  const { keys } = q.tasks.type(type).childType.typeContext;
  return (await q.store.range(rangeRequest(keys.records), call)).header.revision;
}

/** Returns the revision of the latest `pause()` of a task type or queue, or 0 if it is not paused. */
export async function pauseRevisionOf(kind: "task" | "queue", name: string, { q, call }: Operator): Promise<number> {
  const { layout } = kind === "task" ? q.tasks.type(name).childType.typeContext : q.queue(name);
  return (await q.store.range(rangeRequest(layout.paused), call)).kvs[0]?.modRevision ?? 0;
}

type AnyDeadLetters = Pick<DeadLetters<unknown>, "prefix">;

export async function revisionOfDeadLetters({ prefix }: AnyDeadLetters, { q, call }: Operator): Promise<number> {
  return (await q.store.range(rangeRequest(prefix), call)).header.revision;
}

/** Returns the number of dead letters, and the revision at which that was true. */
export async function deadLetterCount(
  { prefix }: AnyDeadLetters,
  { q, call }: Operator,
): Promise<{ count: number; asOf: number }> {
  const { count, header } = await q.store.range(
    rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), countOnly: true }),
    call,
  );
  return { count, asOf: header.revision };
}

/** False if the letter was replayed or dropped after `asOf`, even if it has returned. */
export async function isSameDeadLetter(
  { prefix }: AnyDeadLetters,
  id: string,
  asOf: number,
  { q, call }: Operator,
): Promise<boolean> {
  const { kvs } = await q.store.range(rangeRequest(prefix + id, { keysOnly: true }), call);
  return kvs.some(({ createRevision }) => createRevision <= asOf);
}
