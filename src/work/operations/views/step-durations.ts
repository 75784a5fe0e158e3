/** Compares the durations of a type's steps, from the archives of its latest finished tasks. It writes nothing. */

import { hasCode, OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { withoutIds } from "../../../client/telemetry/attributes.ts";
import { batchesOf } from "../../storage/bulk.ts";
import type { TaskSummary } from "../../tasks/admin/listing/list.ts";
import { type Step, stepsIn } from "../../tasks/format/steps/step-format.ts";
import { decodeRecord, knownHistory } from "../../tasks/format/task/format.ts";
import type { StepKind } from "../../tasks/format/task/record.ts";
import { readArchive } from "../../tasks/store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";
import type { Operator } from "../operator.ts";

const SAMPLE = 200;
const MAX_BYTES = 32 << 20;
/** Of steps, and of waits. */
const MAX_ROWS = 100;
/** A page can be short. */
const MAX_PAGES = 4;
const TASKS_PER_READ = 20;
const FINISHED = ["done", "failed", "cancelled"] as const;

export interface StepDuration {
  readonly kind: StepKind;
  /** Numbers and IDs in it are replaced with `*`. */
  readonly name: string;
  readonly count: number;
  /** The percentiles are by nearest rank. */
  readonly medianMs: number;
  readonly p95Ms: number;
  readonly slowest: { readonly id: string; readonly ms: number };
}

export interface StepDurations {
  readonly sample: {
    /** The number of tasks whose steps were read. */
    readonly tasks: number;
    /** The number of further tasks, whose steps were too large or could not be read. */
    readonly skipped: number;
    /** "id" if the type has too many tasks to sort by time. */
    readonly sortedBy: "time" | "id";
    /** The number of faster names that have no row. */
    readonly omittedNames: number;
  };
  /** States the sample. */
  readonly note: string;
  /** The highest 95th percentile is first. */
  readonly steps: readonly StepDuration[];
  /** Sleeps, receives and calls, in the same order. */
  readonly waits: readonly StepDuration[];
}

interface Timing extends Pick<Step, "kind" | "name"> {
  readonly id: string;
  readonly ms: number;
}

export async function readStepDurations(
  { type }: { readonly type: string },
  operator: Operator,
): Promise<StepDurations> {
  const { typeContext } = operator.q.tasks.type(type).childType;
  using ctx = new OperationContext(typeContext.store.clock, operator.call);
  const { latest, sortedBy } = await latestFinished(type, operator, ctx);
  const { timings, tasks } = await readTimings(typeContext, latest, ctx);
  const rows = [...Map.groupBy(timings, ({ kind, name }) => `${kind} ${name}`).values()]
    .map(rowOf)
    .sort((a, b) => b.p95Ms - a.p95Ms || (a.name < b.name ? -1 : 1));
  const steps = rows.filter(({ kind }) => kind === "step").slice(0, MAX_ROWS);
  const waits = rows.filter(({ kind }) => kind !== "step").slice(0, MAX_ROWS);
  const omittedNames = rows.length - steps.length - waits.length;
  const sample = { tasks, skipped: latest.length - tasks, sortedBy, omittedNames };
  return { sample, note: noteOf(sample), steps, waits };
}

async function latestFinished(
  type: string,
  { q }: Operator,
  ctx: OperationContext,
): Promise<{ readonly latest: readonly TaskSummary[]; readonly sortedBy: "time" | "id" }> {
  const found: TaskSummary[] = [];
  let sortedBy: "time" | "id" = "time";
  for (const state of FINISHED) {
    let [limit, cursor]: [number, string | null] = [SAMPLE, null];
    for (let pages = 0; pages < MAX_PAGES && limit > 0; pages++) {
      const page = await q.tasks.type(type).page({ ...ctx.callOptions(), state, order: "newest", limit, cursor });
      found.push(...page.tasks);
      if (page.sortedBy === "id") sortedBy = "id";
      limit = page.cursor === null ? 0 : limit - page.tasks.length;
      cursor = page.cursor;
    }
  }
  return { latest: found.sort((a, b) => (b.finishedAt ?? 0) - (a.finishedAt ?? 0)).slice(0, SAMPLE), sortedBy };
}

async function readTimings(
  typeContext: TaskTypeContext,
  latest: readonly TaskSummary[],
  ctx: OperationContext,
): Promise<{ readonly timings: readonly Timing[]; readonly tasks: number }> {
  const { store, keys } = typeContext;
  const historyKey = ({ id, state }: TaskSummary): string => keys.history(state as (typeof FINISHED)[number], id);
  const byTask: (readonly Timing[] | null)[] = [];
  let bytesLeft = MAX_BYTES;
  for (const batch of batchesOf(latest, TASKS_PER_READ)) {
    const found = await readKeys(store, [...batch.map(({ id }) => keys.record(id)), ...batch.map(historyKey)], ctx);
    const timingsOf = async (task: TaskSummary): Promise<Timing[] | null> => {
      const kv = found.get(keys.record(task.id));
      const record = kv && decodeRecord(kv.key, kv.value);
      if (record?.state !== task.state) return null;
      const { stepBytes = 0 } = knownHistory(record, found.get(historyKey(task)));
      if (stepBytes > bytesLeft) return null;
      bytesLeft -= stepBytes;
      const data = await readArchive(typeContext, task.id, { stepBytes }, ctx);
      return data && stepsIn(data, { skipsDamaged: true }).flatMap((step) => timingOf(task.id, step));
    };
    byTask.push(...(await Promise.all(batch.map((task) => timingsOf(task).catch(nullIfDamaged)))));
  }
  const read = byTask.filter((timings) => timings !== null);
  return { timings: read.flat(), tasks: read.length };
}

function nullIfDamaged(error: unknown): null {
  if (hasCode(error, "MALFORMED")) return null;
  throw error;
}

function timingOf(id: string, { kind, name, state, startedAt, finishedAt }: Step): Timing[] {
  if (finishedAt === undefined || state === "waiting" || state === "reset") return [];
  return [{ id, kind, name: withoutIds(name), ms: Math.max(0, Math.round(finishedAt - startedAt)) }];
}

function rowOf(timings: readonly Timing[]): StepDuration {
  const sorted = timings.toSorted((a, b) => a.ms - b.ms);
  const at = (percent: number): Timing => sorted[Math.ceil((percent * sorted.length) / 100) - 1] as Timing;
  const { kind, name, id, ms } = at(100);
  return { kind, name, count: sorted.length, medianMs: at(50).ms, p95Ms: at(95).ms, slowest: { id, ms } };
}

function noteOf({ tasks, skipped, sortedBy, omittedNames }: StepDurations["sample"]): string {
  const total = tasks + skipped;
  if (total === 0) return "This type has no finished tasks.";
  return [
    `Sample: the latest ${total === 1 ? "finished task" : `${total} finished tasks`}.`,
    sortedBy === "id" && "There are too many to sort by time, so these have the highest IDs.",
    skipped > 0 && `It leaves out ${skipped} whose steps were unreadable, or did not fit in ${MAX_BYTES >> 20} MiB.`,
    omittedNames > 0 && `Faster names without a row: ${omittedNames}.`,
    "A step's time includes its own retries and their backoffs.",
  ]
    .filter(Boolean)
    .join(" ");
}
