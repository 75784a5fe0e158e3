/**
 * Writes the notices of `whenEnded` that are missing, because the process that ended the task did not know
 * of the option, and warns of the endings whose follower would loop.
 * Every process writes the history of a failed or cancelled task, and only a notice adds its `follower`.
 *
 * Times decide which endings are due a follower. The cursor's revision only saves reads, and is not trusted once a restore
 * or a move has renumbered the keys.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { readPages } from "../../../../client/kv/range-pages.ts";
import { comparison, prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import { batchesOf, commitEach } from "../../../storage/bulk.ts";
import { cursorOps, type EndingCursor, replaceHistoryOp } from "../../format/notice-writes.ts";
import { type Ending, followerIdOf, isFollower, mayBeFollowedBy, noticeOp } from "../../format/task/ending-notice.ts";
import { decodeRecord, knownHistory } from "../../format/task/format.ts";
import type { History } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

const KEYS_PER_READ = 8_192;
const HISTORIES_PER_READ = 32;

/** @param startedAt when this worker started, in Unix milliseconds */
export async function addMissingNotices(
  typeContext: TaskTypeContext,
  ending: Ending,
  follower: string,
  startedAt: number,
  ctx: OperationContext,
): Promise<void> {
  const { store, keys } = typeContext;
  const key = keys.endingCursor(ending);
  const { kvs, header } = await store.range(rangeRequest(key), ctx.callOptions());
  const [kv] = kvs;
  const cursor = decodeCursor(kv);
  const compare = [comparison(key, { modRevision: kv?.modRevision ?? 0 })];
  if (kv === undefined || cursor === null) {
    const success = cursorOps(keys, ending, { since: startedAt });
    await store.txn({ compare, success, failure: [] }, ctx.callOptions());
    return;
  }
  const { since, revision = 0, created } = cursor;
  const isValid = created === kv.createRevision && revision < kv.modRevision;
  const prefix = keys.histories(ending);
  const filter = { rangeEnd: prefixEnd(prefix), keysOnly: true, minModRevision: isValid ? revision + 1 : 0 };
  let hasMoved = !isValid;
  for await (const page of readPages(store, rangeRequest(prefix, { ...filter, limit: KEYS_PER_READ }), ctx)) {
    const ids = page.kvs.map((each) => textOfPart(each.key.slice(prefix.length)));
    for (const batch of batchesOf(ids, HISTORIES_PER_READ))
      await repair(typeContext, { ending, follower, since }, batch, ctx);
    hasMoved ||= ids.length > 0;
  }
  if (!hasMoved) return;
  const next: EndingCursor = { since, revision: header.revision, created: kv.createRevision };
  await store.txn({ compare, success: cursorOps(keys, ending, next), failure: [] }, ctx.callOptions());
}

function decodeCursor(kv: KeyValue | undefined): EndingCursor | null {
  try {
    const cursor = JSON.parse(kv?.value ?? "null") as EndingCursor | null;
    return typeof cursor?.since === "number" ? cursor : null;
  } catch {
    return null;
  }
}

async function repair(
  { store, keys, type, state }: TaskTypeContext,
  { ending, follower, since }: { readonly ending: Ending; readonly follower: string; readonly since: number },
  ids: readonly string[],
  ctx: OperationContext,
): Promise<void> {
  const histories = await readKeys(
    store,
    ids.map((id) => keys.history(ending, id)),
    ctx,
  );
  const missed = ids.flatMap((id): { id: string; kv: KeyValue; history: History }[] => {
    const kv = histories.get(keys.history(ending, id));
    if (kv === undefined || isFollower({ type, id })) return [];
    const history = knownHistory({ state: "cancelled" }, kv);
    if (history.follower !== undefined || (history.finishedAt ?? 0) < since) return [];
    if (mayBeFollowedBy(follower, history)) return [{ id, kv, history }];
    const subject = `task ${JSON.stringify(type)}: a ${ending} task gets no follower ${JSON.stringify(follower)}`;
    const cause = `because a follower of that type has led to the task ${JSON.stringify(id)}, which could loop`;
    const remedy = "do that work in the follower's own steps, or in a type with another follower";
    const fields = { taskType: type, taskId: id };
    logOf(store.clock).warnOnce(`${subject}, ${cause}; ${remedy}`, "QUORATE_WHEN_ENDED", subject, fields);
    return [];
  });
  if (missed.length === 0) return;
  const records = await readKeys(
    store,
    missed.map(({ id }) => keys.record(id)),
    ctx,
  );
  const writes = missed.flatMap(({ id, kv, history }) => {
    const found = records.get(keys.record(id));
    const record = found && decodeRecord(found.key, found.value);
    if (record?.state !== ending) return [];
    const name = state.taskIds.next();
    const followed = { ...history, follower: { type: follower, id: followerIdOf(follower, name) } };
    const success = [noticeOp(keys, id, name, record, history), replaceHistoryOp(kv, followed)];
    const compare = [comparison(kv.key, { modRevision: kv.modRevision })];
    return [{ id, request: { compare, success, failure: [] }, wakeKeys: [keys.endingMarker] }];
  });
  for await (const [{ id }, isWritten] of commitEach(store, writes, ctx)) {
    if (!isWritten) continue;
    const subject = `task ${JSON.stringify(type)}: a process that does not know its whenEnded has ended a task`;
    const risk = "Its follower comes late, and none comes for such a task that is retried or removed at once";
    const remedy = "give all workers the option, and let clients read the type's whole prefix";
    logOf(store.clock).warnOnce(`${subject}. ${risk}; ${remedy}`, "QUORATE_WHEN_ENDED", subject, {
      taskType: type,
      taskId: id,
    });
  }
}
