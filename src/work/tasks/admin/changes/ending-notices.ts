/** What erasing does to the notices of `whenEnded`, which hold a task's ID, labels and reason. */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readNamed } from "../../../../client/kv/multi-read.ts";
import { prefixRange } from "../../../../client/kv/requests.ts";
import { scanValues } from "../../../../client/kv/value-scan.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { batchesOf, commitAll } from "../../../storage/bulk.ts";
import { deleteNoticeOp } from "../../format/notice-writes.ts";
import { decodeNotice } from "../../format/task/ending-notice.ts";
import type { TaskKeys } from "../../format/task/keys.ts";
import { hasLabels, type TaskLabels } from "../../format/task/labels.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The fields of a `Selection`. */
interface NoticeSelection {
  readonly search: Readonly<Record<"submitted" | "finished" | "step", object | undefined>> & {
    readonly states: readonly string[];
    readonly labels: TaskLabels | undefined;
    readonly key: string | undefined;
    readonly prefix: string;
  };
  readonly limit?: number | undefined;
  readonly asOf?: number | undefined;
}

const TYPES_PER_READ = 100;

/** Deletes the notices of the endings that a purge by label selects. A narrower purge, as by age, leaves them all. */
export async function removeNotices(
  types: readonly TaskTypeContext[],
  { search, limit = Number.POSITIVE_INFINITY, asOf = Number.POSITIVE_INFINITY }: NoticeSelection,
  ctx: OperationContext,
): Promise<void> {
  const { states, labels, key, prefix, submitted, finished, step } = search;
  if (labels === undefined || Number.isFinite(limit) || (submitted ?? finished ?? step) !== undefined) return;
  const matches = (kv: KeyValue): boolean => {
    try {
      const notice = decodeNotice(kv);
      const isNamed = (key === undefined || notice.key === key) && notice.id.startsWith(prefix);
      return isNamed && kv.modRevision <= asOf && states.includes(notice.state) && hasLabels(notice.labels, labels);
    } catch (error) {
      if (!hasCode(error, "MALFORMED")) throw error;
      return false;
    }
  };
  for (const { store, keys } of await typesWith(types, (each) => each.allEndingNotices, ctx)) {
    const range = prefixRange(keys.allEndingNotices);
    for await (const { kvs } of scanValues(store, range, { maxPage: 128 }, () => ctx.callOptions())) {
      const requests = kvs
        .filter(matches)
        .map((kv) => ({ compare: [], success: [deleteNoticeOp(kv.key)], failure: [] }));
      await commitAll(
        store,
        requests.map((request) => ({ request, wakeKeys: [] })),
        ctx,
      );
    }
  }
}

/** Returns the types that have a key with a prefix. */
export async function typesWith(
  types: readonly TaskTypeContext[],
  prefixIn: (keys: TaskKeys) => ByteString,
  ctx: OperationContext,
): Promise<TaskTypeContext[]> {
  const found: TaskTypeContext[] = [];
  for (const batch of batchesOf(types, TYPES_PER_READ)) {
    const reads = batch.map(({ keys }) => getPrefixOp(prefixIn(keys), { countOnly: true, maxCount: 1 }));
    const { counts } = await readNamed((batch[0] as TaskTypeContext).store, { counts: reads }, ctx);
    found.push(...batch.filter((_, at) => counts[at]?.count !== 0));
  }
  return found;
}
