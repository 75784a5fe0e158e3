/** Defines the route of the throughput charts. */
import { type Outcomes, PERIODS, type Period, sumOf } from "../../client/work/tasks/state/activity.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { type Query, query } from "../route.ts";
import { MAX_NAMES, mapBatched, namesOf } from "./work-lists.ts";

export interface ActivityView {
  readonly bucketMs: number;
  /** Oldest first. The last one is still filling. */
  readonly buckets: readonly Record<"at" | "done" | "failed" | "retried", number>[];
}

/** Without `type`, it adds up all task types. */
export const getActivity: Query<{ type?: string; period: Period }, ActivityView> = query(
  { type: is.text, period: required(is.oneOf("hour", "day")) },
  async ({ type, period }, context) => {
    const { q, call } = context;
    const names = type === undefined ? (await namesOf("task", context)).slice(0, MAX_NAMES) : [type];
    const all = await mapBatched(names, async (name) => (await q.tasks.type(name).activity(call))[period]);
    const { bucketMs, buckets: count } = PERIODS[period];
    const first = Math.floor(q.store.clock.wallClock() / bucketMs) - count;
    const buckets = Array.from({ length: count + 1 }, (_, index) => {
      const [done, failed, retried] = all.reduce<Outcomes>((sum, each) => sumOf(sum, each[first + index]), [0, 0, 0]);
      return { at: (first + index) * bucketMs, done, failed, retried };
    });
    return { bucketMs, buckets };
  },
);
