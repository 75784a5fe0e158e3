/**
 * Sums up the tasks of a type that failed in the last day. It reads a sample of the newest failed tasks, and takes a larger
 * count from the workers' statistics, so that its cost stops growing at `MAX_COUNT` failed tasks.
 */
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import { withoutIds } from "../../../client/telemetry/attributes.ts";
import { batchesOf } from "../../storage/bulk.ts";
import type { TaskSummary } from "../../tasks/admin/listing/list.ts";
import { pageOfTasks } from "../../tasks/admin/listing/page.ts";
import { decodeActivity, PERIODS } from "../../tasks/format/task/activity.ts";
import { decodeHistory } from "../../tasks/format/task/format.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";
import { amount, causeOf, type Remark } from "./result.ts";

const DAY_MS = 86_400_000;
const SAMPLE = 100;
/** A history has up to about 200 KiB, and a response must stay under 4 MiB. */
const HISTORIES_PER_READ = 20;
const MAX_COUNT = 25_000;

export async function recentFailures(
  typeContext: TaskTypeContext,
  ctx: OperationContext,
): Promise<Omit<Remark, "subject">[]> {
  const since = typeContext.store.clock.wallClock() - DAY_MS;
  const page = await pageOfTasks(typeContext, {
    ...ctx.callOptions(),
    state: "failed",
    order: "newest",
    limit: SAMPLE,
  });
  const isByTime = page.sortedBy === "time";
  const recent: TaskSummary[] = [];
  let isComplete = page.cursor === null;
  for (const batch of batchesOf(page.tasks, HISTORIES_PER_READ)) {
    const times = await failureTimes(typeContext, batch, ctx);
    recent.push(...batch.filter((_, at) => (times[at] ?? 0) >= since));
    if (isByTime && (times.at(-1) ?? since) < since) {
      isComplete = true;
      break;
    }
  }
  const count = Math.max(recent.length, isComplete ? 0 : await recordedFailures(typeContext, since, ctx));
  if (count === 0) return [];
  const byReason = Map.groupBy(recent, ({ id, reason = "" }) => withoutIds(withoutOwnId(reason, id)));
  const [commonest] = [...byReason.values()].sort((a, b) => b.length - a.length);
  return [
    {
      kind: "failed",
      problem: `has ${amount(count, "task", !isComplete)} that failed in the last day`,
      count,
      cause: causeOf(commonest?.[0]?.reason ?? null),
      params: { state: "failed" },
    },
  ];
}

/** A very short ID also occurs in ordinary words. */
function withoutOwnId(reason: string, id: string): string {
  return id.length < 4 ? reason : reason.replaceAll(id, "*");
}

/** A task that was retried or removed meanwhile has none. */
async function failureTimes(
  { store, keys }: TaskTypeContext,
  tasks: readonly TaskSummary[],
  ctx: OperationContext,
): Promise<(number | undefined)[]> {
  const historyKeys = tasks.map(({ id }) => keys.history("failed", id));
  const found = await readKeys(store, historyKeys, ctx);
  return historyKeys.map((key) => decodeHistory(found.get(key)).finishedAt);
}

/** The statistics also count the tasks that were retried or removed since, so the stored ones are an upper limit. */
async function recordedFailures(
  { store, keys }: TaskTypeContext,
  since: number,
  ctx: OperationContext,
): Promise<number> {
  const reads = {
    activity: getOp(keys.activity),
    stored: getPrefixOp(keys.histories("failed"), { countOnly: true, maxCount: MAX_COUNT }),
  };
  const { activity, stored } = await readNamed(store, reads, ctx);
  const recorded = Object.entries(decodeActivity(activity.kvs[0]).day)
    .filter(([bucket]) => Number(bucket) * PERIODS.day.bucketMs >= since)
    .reduce((sum, [, [, failed]]) => sum + failed, 0);
  return stored.count < MAX_COUNT ? Math.min(recorded, stored.count) : recorded;
}
