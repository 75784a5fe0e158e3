/** Tells a suspended task from one whose wait has ended. The record lists the waits until a worker changes it. */

import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import type { ReadOptions } from "../../../connection/store.ts";
import { prefixEnd, rangeRequest } from "../../../kv/requests.ts";
import type { TaskKeys } from "../state/keys.ts";
import { dueAtOf, MAX_LISTED_WAITS, type OpenRecord, type TaskWait } from "../state/record.ts";
import type { TaskStage } from "../state/stage.ts";
import type { TaskTypeContext } from "./type-context.ts";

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

/** Whether one of these notices resumes a suspended task. Any does if its record may not list all its waits. */
export function endsWait(
  keys: TaskKeys,
  id: string,
  waits: readonly TaskWait[],
  notices: readonly KeyValue[],
): boolean {
  const awaited = awaitedNotices(keys, id, waits);
  return notices.some(({ key }) => waits.length === MAX_LISTED_WAITS || awaited.includes(key));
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
  return endsWait(keys, id, waits, kvs) ? { stage: "ready" } : { stage, waitingFor: waits };
}

/** Like `dueAtOf`, but a task whose wait has ended is no longer due at the timeout in its record. */
export function currentDueAt(record: OpenRecord, { waitingFor }: CurrentWaits): number | undefined {
  return record.waits !== undefined && waitingFor === undefined ? undefined : dueAtOf(record);
}
