/** Lists the tasks of an incident that no filter selects. */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { textOfPart } from "../../../client/kv/names.ts";
import { prefixEnd, rangeRequest } from "../../../client/kv/requests.ts";
import { checkFilter, FILTER } from "../../tasks/admin/listing/filter.ts";
import { summarize } from "../../tasks/admin/listing/list.ts";
import { Matcher } from "../../tasks/admin/listing/match.ts";
import { type TaskPageEntry, withDetails } from "../../tasks/admin/listing/page-details.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";
import { tasksToShow } from "../encryption.ts";
import type { Operator } from "../operator.ts";
import { findPostponed, postponedRanges } from "./postponed.ts";

export type ListedIncident = "postponed" | "failedCleanup";

export interface IncidentTasks {
  readonly tasks: readonly TaskPageEntry[];
  readonly cursor: string | null;
  /** Set if the search for postponed tasks has reached a limit. */
  readonly isPartial: boolean;
}

const PAGE_SIZE = 50;

/** The tasks are in the order of their encoded IDs, and the cursor is the last of those. */
export async function listIncidentTasks(
  type: string,
  kind: ListedIncident,
  cursor: string | undefined,
  operator: Operator,
): Promise<IncidentTasks> {
  const { typeContext } = tasksToShow(operator).type(type).childType;
  const { clock } = typeContext.store;
  using ctx = new OperationContext(clock, operator.call);
  const { ids, isPartial } = await (kind === "postponed" ? postponed : failedCleanups)(typeContext, cursor ?? "", ctx);
  const page = ids.slice(0, PAGE_SIZE);
  const { search } = checkFilter(
    kind,
    kind === "postponed" ? {} : { state: "failed" as const },
    FILTER,
    clock.wallClock(),
  );
  const listed = page.map((id) => ({ id: textOfPart(id) }));
  const found = await summarize(typeContext, listed, new Matcher(typeContext, search, ctx), ctx.callOptions());
  const next = ids.length > PAGE_SIZE ? (page.at(-1) ?? null) : null;
  return { tasks: await withDetails(typeContext, found, ctx), cursor: next, isPartial };
}

interface EncodedIds {
  readonly ids: readonly string[];
  readonly isPartial: boolean;
}

async function postponed(typeContext: TaskTypeContext, after: string, ctx: OperationContext): Promise<EncodedIds> {
  const ranges = postponedRanges(typeContext, typeContext.store.clock.wallClock());
  const { byId, isLowerBound } = await findPostponed(typeContext, ranges, ctx);
  const ids = Array.from(byId.keys(), encodeURIComponent).filter((id) => id > after);
  return { ids: ids.sort(), isPartial: isLowerBound };
}

async function failedCleanups(
  { store, keys }: TaskTypeContext,
  after: string,
  ctx: OperationContext,
): Promise<EncodedIds> {
  const index = keys.failedCleanups;
  const range = { rangeEnd: prefixEnd(index), keysOnly: true, limit: PAGE_SIZE + 1, maxCount: 0 };
  const { kvs } = await store.range(rangeRequest(`${index}${after}\0`, range), ctx.callOptions());
  return { ids: kvs.map(({ key }) => key.slice(index.length)), isPartial: false };
}
