/** Enforces `runMs`, `startMs`, `heartbeatMs` and `deadlineMs` for one run of a handler. */
import type { Clock, Scheduled } from "../../../../environment.ts";
import { logOf } from "../../../../shared/arguments/warning.ts";
import { warnTimeoutCut } from "../../run/step-warnings.ts";
import type { StepRunner } from "../../run/steps/step-runner.ts";
import type { AttemptLimits } from "../shared/worker-parts.ts";

interface TimedRun {
  readonly steps: StepRunner | null;
  onTimeout(limit: "run" | "start" | "heartbeat", ms: number): void;
  onDeadline(): void;
}

/** A step that had more than this share of `runMs` to itself is too slow, whatever ran before it. */
const WHOLE_RUN = 0.9;

export class AttemptTimers {
  readonly #clock: Clock;
  readonly #limits: AttemptLimits;
  readonly #run: TimedRun;
  #runTimer: Scheduled | null = null;
  #heartbeatTimer: Scheduled | null = null;
  #state: "running" | "paused" | "stopped" = "running";

  /** @param remainingMs the time until the task's deadline */
  constructor(clock: Clock, limits: AttemptLimits, run: TimedRun, remainingMs: number) {
    this.#clock = clock;
    this.#limits = limits;
    this.#run = run;
    const { runMs, startMs } = limits;
    this.#limitRun(runMs, remainingMs);
    if (startMs === null) this.heartbeat();
    else this.#heartbeatTimer = clock.after(startMs, () => run.onTimeout("start", startMs));
  }

  heartbeat(expectsNext = true): void {
    const { heartbeatMs } = this.#limits;
    this.#heartbeatTimer?.cancel();
    if (heartbeatMs === Number.POSITIVE_INFINITY || this.#state !== "running" || !expectsNext) return;
    this.#heartbeatTimer = this.#clock.after(heartbeatMs, () => this.#run.onTimeout("heartbeat", heartbeatMs));
  }

  /** Only the deadline applies during a pause. The other limits then start again, as they do after a suspension. */
  setPaused(isPaused: boolean, remainingMs: number): void {
    if (this.#state !== (isPaused ? "running" : "paused")) return;
    this.#state = isPaused ? "paused" : "running";
    this.#limitRun(isPaused ? Number.POSITIVE_INFINITY : this.#limits.runMs, remainingMs);
    this.heartbeat();
  }

  stop(): void {
    this.#state = "stopped";
    this.#runTimer?.cancel();
    this.#heartbeatTimer?.cancel();
  }

  #limitRun(runMs: number, remainingMs: number): void {
    this.#runTimer?.cancel();
    if (remainingMs < runMs) this.#runTimer = this.#clock.after(remainingMs, () => this.#run.onDeadline());
    else if (runMs !== Number.POSITIVE_INFINITY) this.#runTimer = this.#clock.after(runMs, () => this.#onRunLimit());
  }

  #onRunLimit(): void {
    const { runMs } = this.#limits;
    const { steps } = this.#run;
    const [step, startedAt = 0] = steps?.activity.latestRunning ?? [];
    const stepMs = Math.round(this.#clock.now() - startedAt);
    if (steps?.activity.hasFinishedStep === true && step !== undefined && stepMs <= WHOLE_RUN * runMs) {
      const { type } = steps.parts.typeContext;
      logOf(this.#clock).warnOnce(
        `task ${JSON.stringify(type)}: runMs (${runMs} ms) has interrupted the step ` +
          `${JSON.stringify(step.name)} after only ${stepMs} ms, because it covers all consecutive steps. ` +
          "The next attempt repeats interrupted steps. To limit each step, replace runMs with steps: { timeoutMs }",
        "QUORATE_STEP_INTERRUPTED",
        `run limit in task ${type}`,
        { taskType: type, taskId: steps.parts.delivery.value.id },
      );
    } else if (steps) {
      const cut = [...steps.functions.timeouts].find(([, timeoutMs]) => timeoutMs >= runMs);
      if (cut !== undefined) warnTimeoutCut(steps.parts.typeContext, ...cut, runMs);
    }
    this.#run.onTimeout("run", runMs);
  }
}
