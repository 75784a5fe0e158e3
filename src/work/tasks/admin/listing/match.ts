/** Decides whether tasks match a filter. It tests the cheapest conditions first. */

import { type OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys, readNamed } from "../../../../client/kv/multi-read.ts";
import { comparison, getOp, prefixEnd } from "../../../../client/kv/requests.ts";
import type { Compare } from "../../../../shared/wire/kv.ts";
import type { StoredTask } from "../../format/stage.ts";
import { decodeRecord, knownHistory } from "../../format/task/format.ts";
import { hasLabels } from "../../format/task/labels.ts";
import type { History, TaskRecord } from "../../format/task/record.ts";
import { withLabels } from "../../legacy/stale-labels.ts";
import { readOpenHistory } from "../../store/history.ts";
import { currentStage } from "../../store/steps/current-waits.ts";
import { readTasks } from "../../store/stored-task.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { isUnfinished, isWithin, type Search } from "./filter.ts";
import { findOpenStep, hasArchivedStep } from "./step-search.ts";

/** How many tasks have their message or steps read at once, which bounds the bytes in flight. */
const CONCURRENCY = 8;

export interface ExaminedTask {
  readonly id: string;
  readonly record: TaskRecord;
  /** That of the record. A done task needs none, because it cannot change. */
  readonly revision?: number;
  /** From `knownHistory`. */
  readonly history: History;
}

/** Applies one filter during one call. */
export class Matcher {
  readonly search: Search;
  readonly #typeContext: TaskTypeContext;
  readonly #ctx: OperationContext;
  /** The latest reads. Each new one starts when the oldest has ended. */
  readonly #reads: Promise<unknown>[] = [];

  constructor(typeContext: TaskTypeContext, search: Search, ctx: OperationContext) {
    this.search = search;
    this.#typeContext = typeContext;
    this.#ctx = ctx;
  }

  /** False if the record alone excludes its task. */
  mayMatch(record: TaskRecord): boolean {
    const { states, key, finished } = this.search;
    if (record.state !== "open") return states.includes(record.state);
    return states.some(isUnfinished) && finished === undefined && record.key === (key ?? record.key);
  }

  /** Completes the record of a task that the index of labels has named; see `withLabels`. */
  async labelled(id: string, record: TaskRecord): Promise<TaskRecord> {
    return this.search.labels === undefined ? record : await withLabels(this.#typeContext, id, record, this.#ctx);
  }

  /**
   * Tests the key, the labels, the times and the step. For a match, it returns the comparisons that, with an unchanged record, keep
   * it one. "moved" means that the task must be read again.
   */
  async test(task: ExaminedTask): Promise<readonly Compare[] | "moved" | null> {
    const { key, labels, submitted, finished, step } = this.search;
    const { history, record } = task;
    const isOpen = record.state === "open";
    if (history.key !== (key ?? history.key) || !isWithin(history.finishedAt, finished)) return null;
    if (!hasLabels(history.labels, labels)) return null;
    if (!isOpen && !isWithin(history.submittedAt, submitted)) return null;
    if (step === undefined && (!isOpen || submitted === undefined)) return [];
    const oldest = this.#reads.length < CONCURRENCY ? undefined : this.#reads.shift();
    const reading = Promise.resolve(oldest).then(() => this.#read(task));
    this.#reads.push(reading);
    return await reading;
  }

  /** Tests a task that is about to be changed. Returns it with comparisons that fail once it no longer matches. */
  async confirm(task: StoredTask): Promise<StoredTask | null> {
    const [typeContext, ctx, { states, stage }] = [this.#typeContext, this.#ctx, this.search];
    const { store, keys } = typeContext;
    const { id, recordKv } = task;
    if (!states.includes(task.state)) return null;
    const record = await this.labelled(id, task.record);
    const unchanged = [...task.unchanged];
    if (stage !== undefined && record.state === "open" && task.stage === "suspended") {
      // A message makes the task ready without changing its record.
      const { revision } = await readNamed(store, { record: getOp(recordKv.key, { keysOnly: true }) }, ctx);
      if ((await currentStage(typeContext, id, record, task.stage, ctx.callOptions())).stage !== stage) return null;
      unchanged.push(comparison(keys.notices(id), { createRevision: revision + 1 }, "<", prefixEnd(keys.notices(id))));
    } else if (task.stage !== (stage ?? task.stage)) return null;
    const found = await this.test({
      id,
      record,
      revision: recordKv.modRevision,
      history: knownHistory(record, task.history),
    });
    if (found !== "moved") return found && { ...task, record, unchanged: [...unchanged, ...found] };
    const [current] = await readTasks(typeContext, [id], false, ctx);
    return current === undefined ? null : await this.confirm(current);
  }

  async #read(task: ExaminedTask): ReturnType<Matcher["test"]> {
    const [typeContext, ctx, { submitted, step }] = [this.#typeContext, this.#ctx, this.search];
    const { id, record, history } = task;
    ctx.throwIfDone();
    if (record.state === "open" && submitted !== undefined) {
      const { submittedAt } = await readOpenHistory(typeContext, id, record, ctx, { skipLargeInput: true });
      if (submittedAt === undefined) return (await this.#newerRecord(task)) === undefined ? null : "moved";
      if (!isWithin(submittedAt, submitted)) return null;
    }
    if (step === undefined) return [];
    if (record.state !== "open") {
      if (await hasArchivedStep(typeContext, id, history.stepBytes ?? 0, step, ctx)) return [];
      return record.state === "failed" && (await this.#newerRecord(task)) !== undefined ? "moved" : null;
    }
    const kv = await findOpenStep(typeContext, id, step, ctx);
    if (kv !== undefined) return [comparison(kv.key, { modRevision: kv.modRevision })];
    // Only a finish or a retry moves the steps. Other changes must not keep the scan at a busy task.
    const newer = (await this.#newerRecord(task)) ?? record;
    return newer.state === "open" && newer.messageId === record.messageId ? null : "moved";
  }

  async #newerRecord({ id, revision }: ExaminedTask): Promise<TaskRecord | undefined> {
    const { store, keys } = this.#typeContext;
    const [kv] = (await readKeys(store, [keys.record(id)], this.#ctx)).values();
    return kv === undefined || kv.modRevision === revision ? undefined : decodeRecord(kv.key, kv.value);
  }
}
