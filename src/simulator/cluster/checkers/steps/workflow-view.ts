/** Joins what the handlers recorded with what the store committed. It is the only part that knows the stored layout. */
import { messageIdOf } from "../../../../work/storage/layout.ts";
import { rewindIdPath } from "../../../../work/tasks/format/steps/rewind-format.ts";
import { decodeItem, PATHS, type Step, valueOf } from "../../../../work/tasks/format/steps/step-format.ts";
import { decodeRecord } from "../../../../work/tasks/format/task/format.ts";
import { TaskKeys } from "../../../../work/tasks/format/task/keys.ts";
import type { TaskRecord } from "../../../../work/tasks/format/task/record.ts";
import type { EventTime, ReferenceHistory } from "../../history.ts";
import { type KeyLifetime, lifetimesUnder } from "../../recipes/key-lifetimes.ts";
import type { Execution, FlowResult, HandlerRun, StepsHistory, Workflow } from "../../steps/history.ts";
import { TASK_TYPES, type TypeName } from "../../steps/script.ts";
import { putsUnder } from "../work/library-writes.ts";

export interface StepsChecker {
  readonly name: string;
  /** Yields a description of each violation. */
  check(view: WorkflowView): Iterable<string>;
}

interface Committed {
  readonly revision: number;
  readonly timestamp: EventTime;
}

export interface RecordVersion extends Committed {
  readonly record: TaskRecord;
}

/** The return of a failed task to the queue, or a rewind. */
export interface Retry extends Committed {
  /** Whether it was a `retry({ from })`. Unknown if calls with and without the option overlapped. */
  readonly hasFrom: boolean | "unknown";
  readonly isRewind?: boolean;
}

export interface TaskView {
  readonly type: TypeName;
  readonly id: string;
  readonly parentId: string | null;
  /** Null for a child, and for a task that no client attends. */
  readonly workflow: Workflow | null;
  readonly createdAt: number;
  /** The revision of its purge, or infinity. */
  readonly purgedAt: number;
  readonly records: readonly RecordVersion[];
  readonly retries: readonly Retry[];
  readonly claims: readonly KeyLifetime[];
  readonly cancellations: readonly KeyLifetime[];
  readonly stepWrites: readonly (Committed & { readonly step: Step })[];
  /** Sorted by fencing token, because a paused former holder may start its run after its successor. */
  readonly runs: readonly HandlerRun[];
}

export class WorkflowView {
  readonly history: StepsHistory;
  readonly tasks: Map<string, TaskView> = new Map();
  /** When the result of an execution was first committed. */
  readonly stored: Map<Execution, Committed> = new Map();

  constructor(history: StepsHistory, reference: ReferenceHistory) {
    this.history = history;
    for (const type of TASK_TYPES) this.#addTasks(type, reference);
    for (const { step, ...committed } of [...this.tasks.values()].flatMap(({ stepWrites }) => stepWrites)) {
      if (step.kind !== "step" || step.state !== "done") continue;
      const execution = history.executions[(valueOf(step) as FlowResult).index];
      if (execution !== undefined && !this.stored.has(execution)) this.stored.set(execution, committed);
    }
  }

  taskOf({ id }: Pick<HandlerRun, "id">): TaskView {
    const task = this.tasks.get(id);
    if (task === undefined) throw new Error(`the task ${id} ran, but has no record`);
    return task;
  }

  /** Returns the retries that may have discarded an instruction of a task before `revision`. */
  discards(task: TaskView, label: number, revision: number): readonly Retry[] {
    if (task.workflow === null || label < task.workflow.fromLabel) return [];
    return task.retries.filter((retry) => retry.hasFrom !== false && retry.revision < revision);
  }

  /** Names an instruction for as long as it must keep its result. */
  instructionOf(run: HandlerRun, label: number): string {
    const { length } = this.discards(this.taskOf(run), label, run.fence);
    return `instruction ${label} of ${run.id}${length === 0 ? "" : ` after ${length} retries with from`}`;
  }

  claimOf(run: HandlerRun): KeyLifetime | undefined {
    return this.taskOf(run).claims.findLast(({ created }) => created.revision <= run.fence);
  }

  #addTasks(type: TypeName, reference: ReferenceHistory): void {
    const keys = new TaskKeys(`task/${type}//`);
    const puts = putsUnder(reference, `task/${type}//`);
    const claims = lifetimesUnder(reference, keys.claims).filter(({ first }) => first !== "rewind");
    const signals = lifetimesUnder(reference, keys.signals);
    const recordLifetimes = lifetimesUnder(reference, keys.records);
    const recordPuts = puts.filter(({ key }) => key.startsWith(keys.records));
    for (const [recordKey, versions] of Map.groupBy(recordPuts, ({ key }) => key)) {
      const id = decodeURIComponent(recordKey.slice(keys.records.length));
      const records = versions.map((put) => ({ ...put, record: decodeRecord(put.key, put.value) }));
      const open = records.flatMap(({ record }) => (record.state === "open" ? [record] : []));
      const workflow = this.history.workflows.find((candidate) => candidate.id === id) ?? null;
      const stepPrefix = keys.steps(id) + PATHS.steps;
      // Only the first write of an ID may discard steps. A retry writes it again.
      const idPuts = puts.filter(({ key }) => key.startsWith(keys.steps(id) + rewindIdPath("")));
      const rewinds = idPuts
        .filter((put) => idPuts.find(({ key }) => key === put.key) === put)
        .map(({ revision, timestamp }) => ({ revision, timestamp, hasFrom: true, isRewind: true }));
      this.tasks.set(id, {
        type,
        id,
        parentId: open[0]?.parent?.id ?? null,
        workflow,
        createdAt: records[0]?.revision ?? 0,
        purgedAt: recordLifetimes.find(({ key }) => key === recordKey)?.deleted?.revision ?? Number.POSITIVE_INFINITY,
        records,
        retries: [...retriesOf(records, workflow), ...rewinds],
        claims: claims.filter(({ key }) => open.some(({ messageId }) => messageId === messageIdOf(key))),
        cancellations: signals.filter(({ key }) => key === keys.cancellation(id)),
        stepWrites: puts
          .filter(({ key }) => key.startsWith(stepPrefix))
          .map(({ key, value, revision, timestamp }) => ({ revision, timestamp, step: decodeItem<Step>(key, value) })),
        runs: this.history.runs.filter((run) => run.id === id).toSorted((a, b) => a.fence - b.fence),
      });
    }
  }
}

function retriesOf(records: readonly RecordVersion[], workflow: Workflow | null): Retry[] {
  return records.flatMap(({ record, revision, timestamp }, at) => {
    const failure = records[at - 1];
    if (record.state !== "open" || failure?.record.state !== "failed") return [];
    const calls = [...(workflow?.retries ?? [])].filter(
      ({ invoked, returned, isRewind }) =>
        !isRewind && invoked.order < timestamp.order && (returned ?? timestamp).order > failure.timestamp.order,
    );
    const withFrom = calls.filter(({ hasFrom }) => hasFrom).length;
    return [{ revision, timestamp, hasFrom: withFrom > 0 && (withFrom === calls.length || "unknown") }];
  });
}

/** Returns a task's record as of `revision`. */
export function recordAt({ records, purgedAt }: TaskView, revision: number): TaskRecord | undefined {
  if (purgedAt <= revision) return undefined;
  return records.findLast((version) => version.revision <= revision)?.record;
}

export function existsAt({ created, deleted }: KeyLifetime, revision: number): boolean {
  return created.revision <= revision && (deleted === null || deleted.revision > revision);
}

export function runText({ index, id, program, attempt, fence, began }: HandlerRun): string {
  return `run ${index} (task ${id} at ${program}, attempt ${attempt}, fence ${fence}, ${began.at.toFixed(3)} ms)`;
}
