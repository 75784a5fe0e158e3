/**
 * Warns when no worker takes a schedule's tasks, as after a deploy that has removed their code.
 *
 * The transaction that submits a run also counts the type's workers, so a schedule that has any costs no further request.
 * Otherwise the scheduler follows that task. If a worker takes it in time, as in a deploy or after scaling from zero,
 * nothing is reported.
 */

import type { Store } from "../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import { monitorWait, type WaitCause } from "../../client/context/stuck-waits.ts";
import { getPrefixOp } from "../../client/kv/multi-read.ts";
import { namePrefix } from "../../client/kv/names.ts";
import type { ByteString, ResponseOp } from "../../shared/wire/kv.ts";
import { unservedCause } from "../handlers/wait-causes.ts";
import type { ExtraOps } from "../queue/store/new-message.ts";
import { Layout } from "../storage/layout.ts";
import type { TaskHandle } from "../tasks/handle.ts";
import { keyOf, type StoredSchedule } from "./stored-schedule.ts";

/** A task is checked when the next run is due, within these bounds, after the 10 s that `monitorWait` adds. */
const MIN_GRACE_MS = 4_000;
const MAX_GRACE_MS = 590_000;
const MAX_TYPES = 1_000;
/** The most schedules that a warning names. */
const MAX_NAMES = 5;

interface Suspect {
  readonly schedules: Set<string>;
  /** When the grace period ends, on the monotonic clock. */
  readonly until: number;
  readonly monitor: Disposable;
}

export class UntakenRuns {
  readonly #store: Store;
  /** By task type. An entry stays after its warning, so that the type is not checked again until it has had a worker. */
  readonly #suspects = new Map<string, Suspect>();
  /** The types whose workers this client's role may not read. */
  readonly #unreadable = new Set<string>();

  constructor(store: Store) {
    this.#store = store;
  }

  /**
   * Calls `submit` with `extraOps` and the count of the workers.
   * @param advanced the schedule after this run
   */
  async submit(
    name: string,
    advanced: StoredSchedule,
    extraOps: ExtraOps,
    submit: (extraOps: ExtraOps) => Promise<TaskHandle<unknown>>,
  ): Promise<TaskHandle<unknown>> {
    const { task: type, overlap, next } = advanced;
    // With "skip", no tasks pile up, and `stalled-runs.ts` reports the one that waits.
    if (overlap === "skip" || this.#unreadable.has(type)) return await submit(extraOps);
    let workers: number | undefined;
    const onResponses = (responses: readonly ResponseOp[]): void => {
      workers = responses.findLast((response) => response.type === "range")?.result.count;
    };
    try {
      const success = [...extraOps.success, getPrefixOp(layoutOf(type).consumers, { countOnly: true })];
      const task = await submit({ ...extraOps, success, onResponses });
      if (workers === 0) this.#suspect(name, task, next);
      else if (workers !== undefined) this.#clear(type);
      return task;
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      const task = await submit(extraOps);
      this.#unreadable.add(type);
      return task;
    }
  }

  /** Call it when the schedule at `key` is deleted. */
  forget(key: ByteString): void {
    for (const [type, { schedules }] of this.#suspects) {
      for (const name of schedules) if (keyOf(name) === key) schedules.delete(name);
      if (schedules.size === 0) this.#clear(type);
    }
  }

  #suspect(name: string, task: TaskHandle<unknown>, next: number | null): void {
    const { clock } = this.#store;
    const known = this.#suspects.get(task.type);
    const schedules = known?.schedules ?? new Set<string>();
    if (schedules.size < MAX_NAMES) schedules.add(name);
    const untilNextMs = (next ?? Number.POSITIVE_INFINITY) - clock.wallClock();
    const graceMs = Math.min(MAX_GRACE_MS, Math.max(MIN_GRACE_MS, untilNextMs - 10_000));
    const until = clock.now() + graceMs;
    // Of a type's schedules, the most frequent one decides.
    if (known === undefined ? this.#suspects.size >= MAX_TYPES : known.until <= until) return;
    this.#clear(task.type);
    const diagnose = async (ctx: OperationContext): Promise<WaitCause | null> => {
      const cause = await this.#findCause(task, schedules, ctx);
      if (cause === null && this.#suspects.get(task.type)?.monitor === monitor) this.#clear(task.type);
      return cause;
    };
    const monitor = monitorWait(this.#store, `schedules of ${task.type}`, diagnose, graceMs);
    this.#suspects.set(task.type, { schedules, until, monitor });
  }

  #clear(type: string): void {
    this.#suspects.get(type)?.monitor[Symbol.dispose]();
    this.#suspects.delete(type);
  }

  async #findCause(
    task: TaskHandle<unknown>,
    schedules: ReadonlySet<string>,
    ctx: OperationContext,
  ): Promise<WaitCause | null> {
    if (!(await isUntaken(task, ctx))) return null;
    const names = Array.from(schedules, (name) => JSON.stringify(name)).join(", ");
    const problem = `the tasks of ${schedules.size === 1 ? "schedule" : "the schedules"} ${names} are waiting`;
    const served = { store: this.#store, layout: layoutOf(task.type) };
    const cause = await unservedCause(served, `task type ${JSON.stringify(task.type)}`, problem, ctx);
    // Workers that are paused or unavailable still have the code.
    if (cause?.code !== "QUORATE_NO_WORKER") return null;
    const remedy = "A schedule stays in the store when its code is removed: delete it with q.schedules.delete()";
    // The next check confirms it.
    return { ...cause, message: `${cause.message}. ${remedy}`, confirmMs: 1 };
  }
}

async function isUntaken(task: TaskHandle<unknown>, ctx: OperationContext): Promise<boolean> {
  try {
    const status = await task.status(ctx.callOptions());
    return status.state === "blocked" || status.stage === "ready";
  } catch (error) {
    if (hasCode(error, "TASK_UNKNOWN")) return false;
    throw error;
  }
}

function layoutOf(type: string): Layout {
  return new Layout(namePrefix("task", type), 1);
}
