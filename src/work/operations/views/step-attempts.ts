/** Reads how often a step of a task has failed, and why. A step's own attempts do not count as its task's. */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { readKeys } from "../../../client/kv/multi-read.ts";
import { prefixEnd, rangeRequest } from "../../../client/kv/requests.ts";
import { withoutAddresses } from "../../../client/telemetry/attributes.ts";
import { SortOrder, SortTarget } from "../../../shared/wire/kv.ts";
import { PATHS, type Step, stepsIn } from "../../tasks/format/steps/step-format.ts";
import { decodeRecord } from "../../tasks/format/task/format.ts";
import type { TaskReference, TaskWait } from "../../tasks/format/task/record.ts";
import { readRecords } from "../../tasks/store/dependencies.ts";
import { readFinishedHistory } from "../../tasks/store/history.ts";
import { readArchive, readerFor, readRuns } from "../../tasks/store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";
import { tasksToShow } from "../encryption.ts";
import { causeOf } from "../incidents/result.ts";
import type { Operator } from "../operator.ts";

export interface StepAttempts {
  /** Set if a step has failed and will have another attempt. Of several, it is the one that has failed most often. */
  readonly failingStep?: { readonly name: string; readonly failures: number };
}

const MAX_NAMES = 4;
/** A loop repeats a name, and each step can have 1.3 MB. A failing step is among the last written. */
const LATEST = { sortTarget: SortTarget.mod, sortOrder: SortOrder.descend, limit: 3, maxCount: 0 };

export async function stepAttempts(
  { type, id }: TaskReference,
  waits: readonly TaskWait[] | undefined,
  { q, call }: Operator,
): Promise<StepAttempts> {
  const names = [...new Set(waits?.filter(({ kind }) => kind === "step").map(({ name }) => name))].slice(0, MAX_NAMES);
  if (names.length === 0) return {};
  const { typeContext } = q.tasks.type(type).childType;
  using ctx = new OperationContext(q.store.clock, call);
  let failingStep = { name: "", failures: 0 };
  for (const { name, state, failures = 0 } of await latestSteps(typeContext, id, names, ctx)) {
    if (state === "waiting" && failures > failingStep.failures) failingStep = { name, failures };
  }
  return failingStep.failures > 0 ? { failingStep } : {};
}

/** Returns the steps that a task waits to retry, and that the statistics know by this name. */
export async function waitsNamed(
  { type, id }: TaskReference,
  name: string,
  { q, call }: Operator,
): Promise<TaskWait[]> {
  if (!name.includes("*")) return [{ kind: "step", name }];
  using ctx = new OperationContext(q.store.clock, call);
  const [record] = await readRecords(q.store, [{ type, id }], ctx);
  const waits = (record?.state === "open" && record.waits) || [];
  return [...waits.filter((wait) => withoutAddresses(wait.name) === name), { kind: "step", name }];
}

/** Returns the latest error that a task has stored for the steps that the statistics know by this name, or null. */
export async function stepError({ type, id }: TaskReference, name: string, operator: Operator): Promise<string | null> {
  const { typeContext } = tasksToShow(operator).type(type).childType;
  const { store, keys, codec } = typeContext;
  using ctx = new OperationContext(store.clock, operator.call);
  const [kv] = (await readKeys(store, [keys.record(id)], ctx)).values();
  if (kv === undefined) return null;
  const record = decodeRecord(kv.key, kv.value);
  const history = record.state === "open" ? record : await readFinishedHistory(typeContext, id, record, ctx);
  const waits = record.state === "open" ? await waitsNamed({ type, id }, name, operator) : [];
  const all =
    "state" in history
      ? await latestSteps(
          typeContext,
          id,
          waits.slice(0, MAX_NAMES).map((wait) => wait.name),
          ctx,
        )
      : stepsIn((await readArchive(typeContext, id, history, ctx)) ?? new Map(), { skipsDamaged: true });
  const steps = all.filter((each) => each.name === name || withoutAddresses(each.name) === name);
  const step = steps.filter((each) => each.kind === "step" && each.error !== undefined).at(-1);
  // A step that uses its task's attempts leaves its error with the attempt.
  const stored = step?.error ?? (steps.length > 0 ? undefined : history.errors?.at(-1)?.error);
  if (stored === undefined) return null;
  const error = codec.cipher.showError(stored);
  return causeOf(`${error.name}: ${error.message}`);
}

async function latestSteps(
  typeContext: TaskTypeContext,
  id: string,
  names: readonly string[],
  ctx: OperationContext,
): Promise<Step[]> {
  const read = readerFor(typeContext, ctx);
  const root = typeContext.keys.steps(id);
  const runs = await readRuns(read, root);
  const steps: Step[] = [];
  for (const prefix of runs.flatMap((run) => names.map((name) => root + PATHS.stepsNamed(run, name, "step")))) {
    const kvs = await read(rangeRequest(prefix, { ...LATEST, rangeEnd: prefixEnd(prefix) }));
    steps.push(
      ...stepsIn(new Map(kvs.map(({ key, value }) => [key.slice(root.length), value])), { skipsDamaged: true }),
    );
  }
  return steps;
}
