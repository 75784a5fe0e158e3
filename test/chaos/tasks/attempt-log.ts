/**
 * What processes told of their attempts, and whether any began before a checkpoint that had been acknowledged to one before.
 *
 * Pipes of several processes are heard in any order; fences say which attempt came before which.
 */
import type { AttemptSaid } from "./messages.ts";

interface Told {
  readonly begun: Map<number, number>;
  /** The last step that was acknowledged, by fence. */
  readonly made: Map<number, number>;
}

export class AttemptBook {
  readonly #tasks = new Map<string, Told>();
  /** Attempts behind the first. */
  again = 0;
  /** Of these, such that began with a checkpoint. */
  wentOn = 0;

  heard({ say, task, fence, attempt, step }: AttemptSaid): void {
    const told = this.#tasks.get(task) ?? { begun: new Map(), made: new Map() };
    this.#tasks.set(task, told);
    if (say === "checkpoint") {
      told.made.set(fence, Math.max(step, told.made.get(fence) ?? 0));
      return;
    }
    told.begun.set(fence, step);
    if (attempt > 1) this.again += 1;
    if (step > 0) this.wentOn += 1;
  }

  /** Checkpoints that went back. */
  faults(): readonly string[] {
    const faults: string[] = [];
    for (const [task, { begun, made }] of this.#tasks) {
      for (const [fence, step] of begun) {
        for (const [before, kept] of made) {
          if (before < fence && kept > step) {
            faults.push(`${task}: fence ${before} had made step ${kept}, and fence ${fence} began with ${step}`);
          }
        }
      }
    }
    return faults;
  }
}
