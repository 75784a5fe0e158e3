/** Examines the tasks with dependencies, which stay blocked after those have finished, until a worker releases them. */
import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { textOfPart } from "../../../../client/kv/names.ts";
import { prefixRange } from "../../../../client/kv/requests.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { decodeBlocked, knownHistory } from "../../format/task/format.ts";
import type { Blocked, TaskRecord, TaskReference } from "../../format/task/record.ts";
import { readRecords } from "../../store/dependencies.ts";
import { readOpenHistory } from "../../store/history.ts";
import { readTasks, TASKS_PER_CHANGE } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { scanRange } from "./record-scan.ts";

/** The most dependencies that one call examines. */
const MAX_DEPENDENCIES = 1_000;
const BLOCKED_PER_READ = 32;

type Dependant = Blocked & { readonly id: string };

/** A task that was not examined in full is in neither group. */
export interface BlockedTasks {
  /** How many wait for a dependency. */
  readonly waiting: number;
  /** Those that wait only for a worker. */
  readonly unblocked: readonly Dependant[];
}

export async function examineBlocked({ store, keys }: TaskTypeContext, ctx: OperationContext): Promise<BlockedTasks> {
  let [waiting, budget] = [0, MAX_DEPENDENCIES];
  const unblocked: Dependant[] = [];
  const nameOf = ({ type, id }: TaskReference): string => JSON.stringify([type, id]);
  const pages = scanRange(store, prefixRange(keys.allBlocked), { maxPage: BLOCKED_PER_READ }, () => ctx.callOptions());
  try {
    for await (const { kvs } of pages) {
      const tasks = kvs.map(({ key, value }) => ({
        ...decodeBlocked(key, value),
        id: textOfPart(key.slice(keys.allBlocked.length)),
      }));
      const edges = tasks.flatMap(({ after }) => after).slice(0, budget);
      const distinct = new Map(edges.map((each) => [nameOf(each), each]));
      const records = await readRecords(store, [...distinct.values()], ctx);
      const stateOf = new Map<string, TaskRecord["state"] | "missing">(
        [...distinct.keys()].map((name, at) => [name, records[at]?.state ?? "missing"]),
      );
      for (const task of tasks) {
        const states = task.after.flatMap((each) => stateOf.get(nameOf(each)) ?? []);
        const hasFailed = task.join === "all" && states.some((state) => state !== "open" && state !== "done");
        if (states.includes("open") && !hasFailed) waiting++;
        else if (hasFailed || states.length === task.after.length) unblocked.push(task);
      }
      budget -= edges.length;
      if (budget <= 0) break;
    }
  } catch {
    // This client may not be allowed to read the other types. That must not hide what it knows about this one.
  }
  return { waiting, unblocked };
}

/** Returns when an unblocked task was submitted, became due, or had its last dependency finish, whichever was last. */
export async function unblockedSince(
  typeContext: TaskTypeContext,
  { id, after, dueMs = 0 }: Dependant,
  ctx: OperationContext,
): Promise<number> {
  const [record] = await readRecords(typeContext.store, [{ type: typeContext.type, id }], ctx);
  const own = record?.state === "open" ? await readOpenHistory(typeContext, id, record, ctx) : undefined;
  const times = [dueMs, own?.submittedAt ?? typeContext.store.clock.wallClock()];
  for (const [type, references] of Map.groupBy(after.slice(0, MAX_DEPENDENCIES), (each) => each.type)) {
    for (const ids of batchesOf([...new Set(references.map((each) => each.id))], TASKS_PER_CHANGE)) {
      const tasks = await readTasks(typeContext.otherType(type), ids, false, ctx);
      times.push(...tasks.map((task) => knownHistory(task.record, task.history).finishedAt ?? 0));
    }
  }
  return Math.max(...times);
}
