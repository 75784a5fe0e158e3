/** Defines the routes of the throughput charts, the failing steps and the durations of steps. */

import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import {
  type ActivityFilter,
  type ActivityView,
  type FailingStepRow,
  readActivity,
  readStepDurations,
  type StepDurations,
} from "../../../work/operations.ts";
import { type Query, query } from "../route.ts";

export type { ActivityView, FailingStepRow };

export const getActivity: Query<ActivityFilter, ActivityView> = query(
  { type: is.text, period: required(is.oneOf("hour", "day")) },
  readActivity,
);

export const getStepDurations: Query<{ readonly type: string }, StepDurations & { readonly readAt: number }> = query(
  { type: required(is.text) },
  async (input, context) => ({ ...(await readStepDurations(input, context)), readAt: Date.now() }),
);
