/** Defines the route of the home page: what needs attention, what the store is used for, totals, the largest backlogs and the latest failures. */

import { type Check, runChecks } from "../../../incidents/checks.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { readTotals, type Totals } from "../../../work/operations.ts";
import { type Query, query } from "../route.ts";
import { type TaskRow, taskRow } from "./tasks.ts";
import { readUsage, type Usage } from "./usage.ts";

export interface Overview extends Omit<Totals, "failures"> {
  readonly failures: readonly TaskRow[];
}

/** The page requests `attention` separately, because it needs the checks most when the totals cannot be read. */
export const getOverview: Query<{ attention?: boolean; usage?: boolean }, Overview | Check[] | Usage> = query(
  { attention: is.boolean, usage: is.boolean },
  async ({ attention, usage }, context) => {
    if (attention === true) return await runChecks(context);
    if (usage === true) return await readUsage(context);
    const totals = await readTotals(context);
    return { ...totals, failures: totals.failures.map(taskRow) };
  },
);
