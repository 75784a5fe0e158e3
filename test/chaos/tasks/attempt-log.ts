/**
 * What processes told of their attempts, and whether any began before a checkpoint that had been acknowledged to one before.
 *
 * Pipes of several processes are heard in any order; fences say which attempt came before which.
 */
import type { AttemptReport } from "./messages.ts";

interface TaskReports {
  readonly startSteps: Map<number, number>;
  /** The last step that was acknowledged, by fence. */
  readonly checkpointedSteps: Map<number, number>;
}

export class AttemptLog {
  readonly #tasks = new Map<string, TaskReports>();
  /** Attempts behind the first. */
  retries = 0;
  /** Of these, such that began with a checkpoint. */
  resumed = 0;

  record({ type, task, fence, attempt, step }: AttemptReport): void {
    const reports = this.#tasks.get(task) ?? { startSteps: new Map(), checkpointedSteps: new Map() };
    this.#tasks.set(task, reports);
    if (type === "checkpoint") {
      reports.checkpointedSteps.set(fence, Math.max(step, reports.checkpointedSteps.get(fence) ?? 0));
      return;
    }
    reports.startSteps.set(fence, step);
    if (attempt > 1) this.retries += 1;
    if (step > 0) this.resumed += 1;
  }

  /** Checkpoints that went back. */
  violations(): readonly string[] {
    const violations: string[] = [];
    for (const [task, { startSteps, checkpointedSteps }] of this.#tasks) {
      for (const [fence, step] of startSteps) {
        for (const [earlierFence, checkpointed] of checkpointedSteps) {
          if (earlierFence < fence && checkpointed > step) {
            violations.push(
              `${task}: the attempt with fencing token ${earlierFence} checkpointed step ${checkpointed}, but the one with token ${fence} started from step ${step}`,
            );
          }
        }
      }
    }
    return violations;
  }
}
