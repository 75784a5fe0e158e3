/** Creates, changes, lists and triggers schedules. `scheduler.ts` fires them. */

import type { CallOptions } from "../../client/connection/store.ts";
import { refuseInReplay } from "../../client/context/replay-guard.ts";
import { identifier } from "../../client/kv/names.ts";
import { OrderedIds } from "../../client/kv/ordered-ids.ts";
import { comparison, deleteOp, prefixRange, putOp, rangeRequest } from "../../client/kv/requests.ts";
import { retryTurn } from "../../client/kv/turns.ts";
import { clusterContext } from "../../client/session/cluster-context.ts";
import { settleWrites, writeInOrder } from "../../client/session/ordered-writes.ts";
import type { SessionSource } from "../../client/session/session.ts";
import { rememberSchedules } from "../../client/telemetry/schedule-metrics.ts";
import { checkOptions, invalidArgument } from "../../shared/arguments/check.ts";
import { registryOf } from "../../shared/arguments/classes.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ExtraOps } from "../queue/store/new-message.ts";
import { checkSize } from "../tasks/format/task/record.ts";
import type { TaskHandle } from "../tasks/handle.ts";
import { StoredInput } from "../tasks/store/task-codec.ts";
import { isEncoded, isUndecoded } from "../tasks/store/value-envelope.ts";
import type { TaskType } from "../tasks/tasks.ts";
import { BOUNDS, nextRun, PAUSED_AT } from "./bounds.ts";
import { checkNewPattern, nextTime } from "./calendar.ts";
import { checkSchedule, rejectChanged } from "./check-schedule.ts";
import { FirstRuns } from "./first-runs.ts";
import { readLateness } from "./lateness.ts";
import { unfinishedRun } from "./overlap.ts";
import {
  checkEncryption,
  keepingClasses,
  listedInput,
  splitTaskType,
  type TypedScheduleOptions,
  takeInput,
} from "./schedule-input.ts";
import { Scheduler } from "./scheduler.ts";
import {
  decodeSchedule,
  encodeSchedule,
  keyOf,
  nameOf,
  PREFIX,
  positionOf,
  replacement,
  type Schedule,
  type ScheduleOptions,
  submitOptionsOf,
  tryDecodeSchedule,
} from "./stored-schedule.ts";

export type { Missed, Overlap, Schedule, ScheduleOptions } from "./stored-schedule.ts";

/**
 * Leaves space in a task ID for the due time or the unique ID of a manual trigger, which follows the schedule's name.
 */
const MAX_NAME_LENGTH = 480;

/** Cron and interval schedules. Each run submits one task, however many processes run the scheduler. */
export class Schedules {
  readonly #sessions: SessionSource;
  readonly #taskType: (name: string) => TaskType<unknown, unknown>;
  readonly #orderedIds: OrderedIds;
  readonly #firstRuns: FirstRuns;
  readonly #scheduler: Scheduler;

  /** @internal Use `q.schedules`. */
  constructor(sessions: SessionSource, taskType: (name: string) => TaskType<unknown, unknown>) {
    this.#sessions = sessions;
    this.#taskType = taskType;
    this.#orderedIds = new OrderedIds(sessions.store);
    this.#firstRuns = new FirstRuns(sessions.store);
    this.#scheduler = new Scheduler(sessions.store, taskType);
    rememberSchedules(sessions.store, (call) => readLateness(sessions.store, call));
  }

  /**
   * Creates or replaces a schedule for a task type object, whose input type, schema and codec apply to `input`.
   * @returns the next due time in Unix milliseconds (in the past if a run was missed), or null if there is none
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  put<In, Out, Parsed>(
    name: string,
    options: TypedScheduleOptions<In, Out, Parsed> | ScheduleOptions,
    call?: CallOptions,
  ): Promise<number | null>;
  /**
   * Creates or replaces a schedule. If the timing is unchanged, the next due time is kept, so calling this at every
   * startup does not discard missed runs.
   * @returns the next due time in Unix milliseconds (in the past if a run was missed), or null if there is none
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  put(name: string, options: ScheduleOptions, call?: CallOptions): Promise<number | null>;
  async put(name: string, given: object, call?: CallOptions): Promise<number | null> {
    identifier(name, "schedules.put", "name");
    call = checkOptions("schedules.put", call, is.CALL);
    const { type, options: unchecked } = splitTaskType(given);
    const { options: checked, oldFields } = checkSchedule(unchecked);
    const key = keyOf(name);
    if (name.length > MAX_NAME_LENGTH) {
      throw invalidArgument(
        `schedule name has ${name.length} characters, limit is ${MAX_NAME_LENGTH} because task IDs include it; use a shorter name`,
      );
    }
    // Validate the task name now, so that the error reaches the caller instead of the scheduler.
    const named = this.#taskType(checked.task);
    // An envelope may be a stored form, which is known only after a read.
    const envelope = isEncoded(checked.input) ? { ...checked.input } : undefined;
    const isListed = isUndecoded(checked.input);
    const take = (input: unknown): (() => Promise<unknown>) => takeInput(type ?? named, input, type !== undefined);
    const taken = envelope === undefined ? take(checked.input) : undefined;
    // A triggered run has the longest ID.
    await named.checkKeys({ ...submitOptionsOf(checked), id: `${name}@now-${this.#orderedIds.next()}` }, call);
    const { store } = this.#sessions;
    const readCurrent = async (): Promise<unknown> => {
      const [current] = (await store.range(rangeRequest(key), call)).kvs;
      return current && tryDecodeSchedule(current)?.input;
    };
    const isStoredForm = isListed || (envelope && JSON.stringify(envelope) === JSON.stringify(await readCurrent()));
    const input = isStoredForm ? envelope : await (taken ?? take(envelope))();
    const options = { ...checked, input };
    const first = nextTime(options, store.clock.wallClock());
    if (oldFields.length > 0) {
      const [listed] = (await store.range(rangeRequest(keyOf((unchecked as Schedule).name)), call)).kvs;
      rejectChanged(oldFields, listed === undefined ? null : tryDecodeSchedule(listed));
    }
    using ctx = clusterContext(store, call);
    await checkEncryption(named, input, ctx);
    for (let isRetry = false; ; isRetry = true) {
      using _turn = isRetry ? await retryTurn(store, key, ctx) : null;
      const existing = (await ctx.race(store.range(rangeRequest(key), ctx.callOptions()))).kvs[0];
      const current = existing === undefined ? null : tryDecodeSchedule(existing);
      if (options.cron !== undefined && options.cron !== current?.cron) checkNewPattern(options.cron);
      const kept = current?.task === options.task ? keepingClasses(type ?? named, current.input, input) : input;
      const stored = replacement(current, { ...options, input: kept }, first);
      // The size limit is below the store's, because firing the schedule writes more data in the same transaction.
      const value = encodeSchedule(stored);
      checkSize(value.length, "a schedule");
      const put = putOp(key, value);
      const compare = [comparison(key, { modRevision: existing?.modRevision ?? 0 })];
      const { succeeded } = await writeInOrder(store, { compare, success: [put] }, ctx);
      // On a conflict, the schedule was fired or replaced concurrently, so the loop reads it again.
      if (!succeeded) continue;
      this.#firstRuns.expect(name, stored.next);
      return stored.next;
    }
  }

  /**
   * Stops a schedule from submitting tasks until `resume()`, also if it is put again. `trigger()` still works.
   * @returns false if the schedule was not found
   * @throws QuorateError `OUTCOME_UNKNOWN`, after which you should repeat the call
   */
  pause(name: string, call?: CallOptions): Promise<boolean> {
    return this.#setPaused("schedules.pause", name, true, call);
  }

  /**
   * Continues a paused schedule with its first occurrence after now, whatever its `missed` policy.
   * @returns false if the schedule was not found
   * @throws QuorateError `OUTCOME_UNKNOWN`, after which you should repeat the call
   */
  resume(name: string, call?: CallOptions): Promise<boolean> {
    return this.#setPaused("schedules.resume", name, false, call);
  }

  async #setPaused(method: string, name: string, paused: boolean, call: CallOptions | undefined): Promise<boolean> {
    identifier(name, method, "name");
    const [{ store }, key] = [this.#sessions, keyOf(name)];
    using ctx = clusterContext(store, checkOptions(method, call, is.CALL));
    await settleWrites(store, ctx);
    for (let isRetry = false; ; isRetry = true) {
      using _turn = isRetry ? await retryTurn(store, key, ctx) : null;
      const [kv] = (await ctx.race(store.range(rangeRequest(key), ctx.callOptions()))).kvs;
      if (kv === undefined) return false;
      const stored = decodeSchedule(kv);
      if ((stored[PAUSED_AT] !== undefined) === paused) return true;
      const now = store.clock.wallClock();
      const changed = { ...stored, [PAUSED_AT]: paused ? now : undefined, madeUp: 0 };
      const success = [putOp(key, encodeSchedule({ ...changed, next: paused ? null : nextRun(changed, now) }))];
      const compare = [comparison(key, { modRevision: kv.modRevision })];
      const { succeeded } = await writeInOrder(store, { compare, success }, ctx);
      if (succeeded) return true;
    }
  }

  /** Deletes a schedule. Returns false if it was not found. */
  async delete(name: string, call?: CallOptions): Promise<boolean> {
    identifier(name, "schedules.delete", "name");
    call = checkOptions("schedules.delete", call, is.CALL);
    this.#firstRuns.forget(name);
    const [response] = (await writeInOrder(this.#sessions.store, { success: [deleteOp(keyOf(name))] }, call)).responses;
    return response?.type === "deleteRange" && response.result.deleted > 0;
  }

  /** Returns the schedules in name order, skipping malformed records. An input is decoded if this client has its codec. */
  async list(call?: CallOptions): Promise<readonly Schedule[]> {
    return await this.listWith(this.#taskType, checkOptions("schedules.list", call, is.READ));
  }

  /** @internal Like `list`, with the codecs of other handles. */
  async listWith(
    typeOf: (name: string) => TaskType<unknown, unknown>,
    call: CallOptions,
  ): Promise<readonly Schedule[]> {
    const { key, rangeEnd } = prefixRange(PREFIX);
    const { kvs } = await this.#sessions.store.range(rangeRequest(key, { rangeEnd }), call);
    return kvs.flatMap((kv) => {
      const stored = tryDecodeSchedule(kv);
      if (stored === null) return [];
      const {
        madeUp: _,
        unfinishedFrom: __,
        droppedAt: ___,
        [BOUNDS]: bounds,
        [PAUSED_AT]: pausedAt,
        ...schedule
      } = stored;
      return [
        {
          ...schedule,
          ...(bounds && { bounds }),
          ...(pausedAt !== undefined && { pausedAt }),
          ...listedInput(() => typeOf(stored.task), stored.input, registryOf(this.#sessions.store)),
          name: nameOf(kv.key),
        },
      ];
    });
  }

  /**
   * Submits the schedule's task now, without affecting its regular runs. Returns null if the schedule does not exist.
   * With `overlap: "skip"`, an unfinished task of the schedule is returned instead, with `duplicate` set.
   * @throws QuorateError `OUTCOME_UNKNOWN`
   */
  async trigger(name: string, call: CallOptions = {}): Promise<TaskHandle<unknown> | null> {
    return await this.triggerAs(name, undefined, call);
  }

  /** @internal Like `trigger`. A repetition with the same `runId`, an ordered ID, returns the first task as a duplicate. */
  async triggerAs(name: string, runId: string | undefined, call: CallOptions): Promise<TaskHandle<unknown> | null> {
    identifier(name, "schedules.trigger", "name");
    call = checkOptions("schedules.trigger", call, is.CALL);
    const { store } = this.#sessions;
    for (let triedAt = 0; ;) {
      const kv = (await store.range(rangeRequest(keyOf(name)), call)).kvs[0];
      if (kv === undefined) return null;
      const stored = decodeSchedule(kv);
      const { task } = stored;
      const input = new StoredInput(stored.input ?? null);
      const options = { ...call, ...submitOptionsOf(stored), id: `${name}@now-${runId ?? this.#orderedIds.next()}` };
      const at = store.clock.wallClock();
      const submit = (extraOps: ExtraOps): Promise<TaskHandle<unknown>> =>
        this.#taskType(task).submitWith(input, options, { kind: "schedule", extraOps, at });
      if (stored.overlap !== "skip") return await submit({ success: [] });
      const unfinished = await unfinishedRun(store, name, stored, call);
      if (unfinished !== null) return this.#taskType(unfinished.position.task).handle(unfinished.id);
      // Writing the schedule makes a concurrent run or trigger fail its comparison, and find this task.
      const before = positionOf(stored);
      const unfinishedFrom = before.task === task ? before : { task, at: 0 };
      const handle = await submit({
        compare: [comparison(kv.key, { modRevision: kv.modRevision })],
        success: [putOp(kv.key, encodeSchedule({ ...stored, unfinishedFrom }))],
      });
      // If the schedule has not changed since the last try, the task's ID was in use.
      if (!handle.duplicate || kv.modRevision === triedAt) return handle;
      triedAt = kv.modRevision;
    }
  }

  /**
   * Submits due tasks until the signal is aborted.
   *
   * It warns about a schedule that it cannot evaluate, such as one with a time zone that its runtime lacks.
   * @throws QuorateError the error that stopped the scheduler
   */
  async run(options: Pick<CallOptions, "signal"> = {}): Promise<void> {
    const { signal } = checkOptions("schedules.run", options, is.SIGNAL);
    refuseInReplay("a scheduler");
    await this.#scheduler.run(signal);
  }
}
