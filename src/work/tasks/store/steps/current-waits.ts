/** Tells a suspended task from one whose wait has ended. The record lists the waits until a worker changes it. */

import type { ReadOptions } from "../../../../client/connection/store.ts";
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue, RequestOp } from "../../../../shared/wire/kv.ts";
import type { TaskStage } from "../../format/stage.ts";
import { type ChildOutcome, decodeItem, type Message, PATHS } from "../../format/steps/step-format.ts";
import type { TaskKeys } from "../../format/task/keys.ts";
import { dueAtOf, MAX_LISTED_WAITS, type OpenRecord, type TaskWait } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../type-context.ts";

interface CurrentWaits {
  readonly waitingFor?: readonly TaskWait[];
}

/** Notices accumulate only while no worker runs. */
const MAX_NOTICES = 100;

/** Returns the keys of the notices that end these waits. */
export function awaitedNotices(keys: TaskKeys, id: string, waits: readonly TaskWait[]): ByteString[] {
  const notices = waits.flatMap(({ kind, name, child }) => {
    if (child !== undefined) return [keys.childNotice(id, child.id)];
    return kind === "receive" ? [keys.messageNotice(id, name)] : [];
  });
  return waits.length === 0 ? notices : [...notices, keys.resumeNotice(id)];
}

export type StoredNotice = Pick<KeyValue, "key" | "createRevision">;

/** Returns the earliest notice that resumes a suspended task. Any does if its record may not list all its waits. */
export function wakingNotice<Notice extends StoredNotice>(
  keys: TaskKeys,
  id: string,
  waits: readonly TaskWait[],
  notices: Iterable<Notice>,
): Notice | undefined {
  const awaited = awaitedNotices(keys, id, waits);
  return [...notices]
    .filter(({ key }) => waits.length === MAX_LISTED_WAITS || awaited.includes(key))
    .sort((a, b) => a.createRevision - b.createRevision)[0];
}

/** Returns when the message or outcome that created a notice arrived, or the present time if that is unknown. */
export async function arrivalTime(
  { store, keys }: TaskTypeContext,
  id: string,
  { key, createRevision }: StoredNotice,
  ctx: OperationContext,
): Promise<number> {
  const [kind, name] = key.startsWith(keys.notices(id)) ? key.slice(keys.notices(id).length).split("/") : [];
  if (name === undefined) return store.clock.wallClock();
  const firstMessage = (minCreateRevision: number): RequestOp =>
    getPrefixOp(`${keys.steps(id)}${PATHS.allMessages}${name}/`, { minCreateRevision, limit: 1, maxCount: 0 });
  // The first message is nearly always the one. On PostgreSQL, only reads without a filter can share a statement.
  const read = kind === "m" ? firstMessage(0) : keys.steps(id) + PATHS.outcome(textOfPart(name));
  let [kv] = (await readKeys(store, [read], ctx)).values();
  if (kind === "m" && kv !== undefined && kv.createRevision < createRevision)
    [kv] = (await readKeys(store, [firstMessage(createRevision)], ctx)).values();
  try {
    const item = kv && decodeItem<Message | ChildOutcome>(kv.key, kv.value);
    if (item !== undefined) return "at" in item ? item.at : item.sentAt;
  } catch {
    // The task must still be resumed, so that its holder reports the damaged item.
  }
  return store.clock.wallClock();
}

/** Adds what a suspended task waits for, or finds that it is ready. */
export async function currentStage(
  { store, keys }: TaskTypeContext,
  id: string,
  { waits = [] }: OpenRecord,
  stage: TaskStage,
  options: ReadOptions,
): Promise<CurrentWaits & { readonly stage: TaskStage }> {
  if (stage !== "suspended") return { stage };
  const prefix = keys.notices(id);
  const range = { rangeEnd: prefixEnd(prefix), keysOnly: true, limit: MAX_NOTICES, maxCount: 0 };
  const { kvs } = await store.range(rangeRequest(prefix, range), options);
  return wakingNotice(keys, id, waits, kvs) !== undefined ? { stage: "ready" } : { stage, waitingFor: waits };
}

/** Like `dueAtOf`, but a task whose wait has ended is no longer due at the timeout in its record. */
export function currentDueAt(record: OpenRecord, { waitingFor }: CurrentWaits): number | undefined {
  return record.waits !== undefined && waitingFor === undefined ? undefined : dueAtOf(record);
}
