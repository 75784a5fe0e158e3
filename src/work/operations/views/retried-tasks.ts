/** Finds the tasks that wait for a retry among many that are only delayed. A type without any takes one request. */
import type { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys, readNamed } from "../../../client/kv/multi-read.ts";
import { scanValues } from "../../../client/kv/value-scan.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { wasHandedBack } from "../../queue/store/attempt-count.ts";
import { messageIdOf } from "../../storage/layout.ts";
import { checkFilter, FILTER } from "../../tasks/admin/listing/filter.ts";
import { summarize } from "../../tasks/admin/listing/list.ts";
import { Matcher } from "../../tasks/admin/listing/match.ts";
import { type TaskPageEntry, withDetails } from "../../tasks/admin/listing/page-details.ts";
import { delayRanges, taskOfMessage } from "../../tasks/admin/listing/sources.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";

export interface TaskSample {
  readonly tasks: readonly TaskPageEntry[];
  /** Set if there may be others. */
  readonly isPartial: boolean;
}

const MAX_COUNTS = 2_000;
const MAX_DELAYED_KEYS = 10_000;
const MAX_TASKS = 25;

/** @param maxDelayMs the longest backoff of the type */
export async function findRetried(
  typeContext: TaskTypeContext,
  maxDelayMs: number,
  ctx: OperationContext,
): Promise<TaskSample> {
  const { store, keys, layout } = typeContext;
  const limits = { limit: MAX_COUNTS, maxCount: 0 };
  const reads = {
    counts: getPrefixOp(layout.attempts(""), limits),
    claims: getPrefixOp(keys.claims, { ...limits, keysOnly: true }),
  };
  const { counts, claims } = await readNamed(store, reads, ctx);
  const wanted = new Set(counts.kvs.filter((kv) => !wasHandedBack(kv)).map(({ key }) => messageIdOf(key)));
  for (const { key } of claims.kvs) wanted.delete(messageIdOf(key));
  if (wanted.size === 0) return { tasks: [], isPartial: counts.more };

  const now = store.clock.wallClock();
  const nextRead = () => ctx.callOptions();
  const found: ByteString[] = [];
  let [examined, isCut] = [0, false];
  for (const range of delayRanges(typeContext, now + maxDelayMs).due) {
    for await (const { kvs } of scanValues(store, range, { keysOnly: true }, nextRead)) {
      found.push(...kvs.map(({ key }) => key).filter((key) => wanted.delete(messageIdOf(key))));
      examined += kvs.length;
      isCut = examined >= MAX_DELAYED_KEYS || found.length > MAX_TASKS;
      if (isCut || wanted.size === 0) break;
    }
  }
  const messages = await readKeys(store, found.slice(0, MAX_TASKS), ctx);
  const listed = await Promise.all([...messages.values()].map((kv) => taskOfMessage(typeContext, kv, nextRead)));
  const { search } = checkFilter("retried tasks", { stage: "backingOff" as const }, FILTER, now);
  const candidates = listed.filter((task) => task !== null);
  const tasks = await summarize(typeContext, candidates, new Matcher(typeContext, search, ctx), nextRead());
  const isPartial = counts.more || found.length > MAX_TASKS || (isCut && wanted.size > 0);
  return { tasks: await withDetails(typeContext, tasks, ctx), isPartial };
}
