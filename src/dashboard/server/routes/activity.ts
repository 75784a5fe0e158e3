/** Defines the route of the throughput charts and the failing steps. */

import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { type ActivityFilter, type ActivityView, type FailingStepRow, readActivity } from "../../../work/operations.ts";
import { type Query, query } from "../route.ts";

export type { ActivityView, FailingStepRow };

export const getActivity: Query<ActivityFilter, ActivityView> = query(
  { type: is.text, period: required(is.oneOf("hour", "day")) },
  readActivity,
);
