/** What erasing does to the notices of `whenEnded`, which hold a task's ID, labels and reason. */
import type { KeyValue } from "../../../../../shared/wire/kv.ts";
import { hasCode, type OperationContext } from "../../../../context/operation-context.ts";
import { prefixRange } from "../../../../kv/requests.ts";
import { scanValues } from "../../../../kv/value-scan.ts";
import { commitAll } from "../../../storage/bulk.ts";
import { deleteNoticeOp } from "../../format/notice-writes.ts";
import { decodeNotice } from "../../format/task/ending-notice.ts";
import { hasLabels, type TaskLabels } from "../../format/task/labels.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

/** The fields of a `Search`. */
interface NoticeSearch extends Readonly<Record<"submitted" | "finished" | "step", object | undefined>> {
  readonly states: readonly string[];
  readonly labels: TaskLabels | undefined;
  readonly key: string | undefined;
  readonly prefix: string;
}

/** Deletes the notices of the endings that a search by label selects. A narrower search, as by age, leaves them all. */
export async function removeNotices(
  { store, keys }: TaskTypeContext,
  { states, labels, key, prefix, submitted, finished, step }: NoticeSearch,
  ctx: OperationContext,
): Promise<void> {
  if (labels === undefined || (submitted ?? finished ?? step) !== undefined) return;
  const matches = (kv: KeyValue): boolean => {
    try {
      const notice = decodeNotice(kv);
      const hasKey = key === undefined || notice.key === key;
      return (
        states.includes(notice.state) && hasLabels(notice.labels, labels) && hasKey && notice.id.startsWith(prefix)
      );
    } catch (error) {
      if (!hasCode(error, "MALFORMED")) throw error;
      return false;
    }
  };
  const range = prefixRange(keys.allEndingNotices);
  for await (const { kvs } of scanValues(store, range, { maxPage: 128 }, () => ctx.callOptions())) {
    const requests = kvs
      .filter(matches)
      .map(({ key }) => ({ compare: [], success: [deleteNoticeOp(key)], failure: [] }));
    await commitAll(
      store,
      requests.map((request) => ({ request, wakeKeys: [] })),
      ctx,
    );
  }
}
