/** Tells a suspended task from one whose wait has ended. The record lists the waits until a worker changes it. */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { ReadOptions } from "../../../connection/store.ts";
import { prefixEnd, rangeRequest } from "../../../kv/requests.ts";
import type { TaskKeys } from "../state/keys.ts";
import { dueAtOf, MAX_LISTED_WAITS, NEVER, type OpenRecord, type TaskWait } from "../state/record.ts";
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

/** Returns what an unclaimed task waits for. The field is absent if it waits only for a worker or a delay. */
export async function currentWaits(
  { store, keys }: TaskTypeContext,
  id: string,
  { waits, dueMs = NEVER }: OpenRecord,
  options: ReadOptions,
): Promise<CurrentWaits> {
  if (waits === undefined || dueMs <= store.clock.wallClock()) return {};
  const prefix = keys.notices(id);
  const range = { rangeEnd: prefixEnd(prefix), keysOnly: true, limit: MAX_NOTICES, maxCount: 0 };
  const { kvs } = await store.range(rangeRequest(prefix, range), options);
  const awaited = awaitedNotices(keys, id, waits);
  // Any notice resumes a task whose record may not list all its waits.
  const hasEnded = kvs.some(({ key }) => waits.length === MAX_LISTED_WAITS || awaited.includes(key));
  return hasEnded ? {} : { waitingFor: waits };
}

/** Like `dueAtOf`, but a task whose wait has ended is no longer due at the timeout in its record. */
export function currentDueAt(record: OpenRecord, { waitingFor }: CurrentWaits): number | undefined {
  return record.waits !== undefined && waitingFor === undefined ? undefined : dueAtOf(record);
}
