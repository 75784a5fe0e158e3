/** Warns about tasks that make no progress and use no attempt, so that no limit ends them. It changes no task. */

import { progressOf } from "../../../../client/connection/progress-monitor.ts";
import { reasonOf } from "../../../../client/context/error-message.ts";
import { hasCode } from "../../../../client/context/operation-context.ts";
import type { Scheduled } from "../../../../environment.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import type { Delivery } from "../../../queue/delivery/delivery.ts";
import type { Job, Suspension } from "../../format/task/record.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";

const IDLE_MS = 15_000;
const MAX_COUNTED_TASKS = 10_000;

/** How often a task may return to the queue without a warning. */
const MAX_RETURNS = 5;

function warn({ type, store }: TaskTypeContext, topic: string, id: string, problem: string): void {
  const message = `task ${JSON.stringify(type)}: the task ${JSON.stringify(id)} ${problem}`;
  logOf(store.clock).warnOnce(message, "QUORATE_NO_PROGRESS", `${topic} in task ${type}`, {
    taskType: type,
    taskId: id,
  });
}

/** Counts a return to the queue after an error of the store. The count starts again with each attempt. */
export function recordReturn(
  typeContext: TaskTypeContext,
  { messageId, attempt, value }: Delivery<Job>,
  error?: unknown,
): void {
  // The store reports that itself.
  if (hasCode(error, "NO_SPACE") && progressOf(typeContext.store) !== undefined) return;
  const counts = typeContext.state.returnCounts;
  if (counts.size >= MAX_COUNTED_TASKS) counts.clear();
  const key = `${messageId} ${attempt}`;
  const count = (counts.get(key) ?? 0) + 1;
  counts.set(key, count);
  if (count < MAX_RETURNS) return;
  const detail = error === undefined ? "" : `: ${reasonOf(error)}`;
  warn(
    typeContext,
    "storeError",
    value.id,
    `has returned to the queue ${count} times without using an attempt, because a request to the store failed${detail}`,
  );
}

/** Workers that each live only for one drain would repeat this for ever, and none of them sees it twice. */
export function warnEmptyHandOver(typeContext: TaskTypeContext, id: string): void {
  const problem =
    "was handed over before it could start a step; give drain() a longer timeoutMs, or move the handler's slow work into steps";
  warn(typeContext, "hand-over", id, problem);
}

interface Run {
  readonly id: string;
  readonly phase: string;
  readonly steps: {
    readonly scheduler: { readonly round: number; readonly isEmpty: boolean };
  } | null;
}

/**
 * Reports handlers that stay outside any step or wait, on a worker that has suspended a run. A suspended run never gives
 * back the slot of another library's limiter, so its replay and other tasks can wait for that slot for ever.
 */
export class IdleHandlers {
  readonly #typeContext: TaskTypeContext;
  readonly #running: { values(): Iterable<Run> };
  /** The runs that were idle at the last check, with the number of results that they had got. */
  #idle = new Map<Run, number>();
  #timer: Scheduled | null = null;
  #hasSuspended = false;
  /** The last step whose backoff has suspended a run. */
  #backedOff: string | undefined;

  constructor(typeContext: TaskTypeContext, running: { values(): Iterable<Run> }) {
    this.#typeContext = typeContext;
    this.#running = running;
  }

  onSuspended({ waits }: Suspension): void {
    this.#hasSuspended = true;
    this.#backedOff = waits.find(({ kind }) => kind === "step")?.name ?? this.#backedOff;
    this.watch();
  }

  /** Called when a run starts. */
  watch(): void {
    if (this.#hasSuspended) this.#timer ??= this.#typeContext.store.clock.after(IDLE_MS, this.#check);
  }

  close(): void {
    this.#timer?.cancel();
  }

  readonly #check = (): void => {
    const before = this.#idle;
    this.#idle = new Map();
    this.#timer = null;
    for (const run of this.#running.values()) {
      this.watch();
      const { round = 0, isEmpty = true } = run.steps?.scheduler ?? {};
      if (!isEmpty || run.phase !== "held") continue;
      this.#idle.set(run, round);
      if (before.get(run) === round) this.#warn(run.id);
    }
  };

  #warn(id: string): void {
    const wait =
      this.#backedOff === undefined ? "a wait" : `the backoff of the step ${JSON.stringify(this.#backedOff)}`;
    const problem =
      `has been outside any step or wait for over ${IDLE_MS / 1_000} s. This worker has suspended a run during ` +
      `${wait}, and a limiter, pool or mutex held around that is never released. If the handler waits for one, ` +
      "acquire it inside the step's function, and restart the process. Other slow work also belongs in a step";
    warn(this.#typeContext, "idle handler", id, problem);
  }
}
