/** Checks entities, and names the types whose incidents a role cannot see although it may read their states. */

import { hasCode } from "../client/context/operation-context.ts";
import { checkEntities, entityTypeRow, listEntityTypes } from "../entities/operations.ts";
import type { Remark, Result } from "../work/operations.ts";
import type { CheckContext } from "./context.ts";
import { mayListAll } from "./readable.ts";

const SEARCH = { maxRequests: 20, withMessages: false };
const MAX_TYPES = 100;

export async function checkReadableEntities(context: CheckContext): Promise<Result> {
  const notes = (await mayListAll("task", context)) ? [] : await uncheckedTypes(context).catch(noneIfDenied);
  try {
    return { ...(await checkEntities(context)), notes };
  } catch (error) {
    if (notes.length === 0 || !hasCode(error, "PERMISSION_DENIED")) throw error;
    return { findings: [], notes, unknown: null, isDenied: true };
  }
}

/** The check finds alarms and messages by their tasks. */
async function uncheckedTypes(context: CheckContext): Promise<Remark[]> {
  const { names } = await listEntityTypes(context, SEARCH);
  const rows = await Promise.all(names.slice(0, MAX_TYPES).map((name) => entityTypeRow(name, context)));
  return rows
    .filter(({ work }) => !work)
    .map(({ name }) => ({
      subject: `Entity type ${name}`,
      problem: "is not checked for failing or overdue alarms and messages",
      remedy: `If it has any, grant the role read access to task/${name}/alarms// and task/${name}/sends//.`,
      params: { type: name },
    }));
}

function noneIfDenied(error: unknown): [] {
  if (hasCode(error, "PERMISSION_DENIED")) return [];
  throw error;
}
