/** Applies `branch-check.ts` to a run. It exists only after a retry that has kept steps which followed the failure. */
import { PATHS, type Step, type StepIdentity } from "../../format/steps/step-format.ts";
import type { StepLog } from "../log/step-log.ts";
import type { Call, StepHost } from "../run-parts.ts";
import type { Scheduler } from "../scheduler.ts";
import { BranchCheck, mixedUp } from "./branch-check.ts";

export interface RetriedOrderParts {
  readonly log: Pick<StepLog, "loaded" | "put">;
  readonly host: Pick<StepHost, "abort">;
  readonly scheduler: Pick<Scheduler, "perform" | "reserve">;
}

export class RetriedOrder {
  readonly branches: BranchCheck;
  readonly #parts: RetriedOrderParts;

  static of(parts: RetriedOrderParts): RetriedOrder | null {
    const branches = BranchCheck.of(parts.log.loaded);
    return branches && new RetriedOrder(parts, branches);
  }

  private constructor(parts: RetriedOrderParts, branches: BranchCheck) {
    this.#parts = parts;
    this.branches = branches;
  }

  /** Returns false, and fails the task, if the call would take the step of another branch. */
  admits(identity: StepIdentity, found: Step | undefined, call: Call, isRunning: boolean): boolean {
    const { log, host, scheduler } = this.#parts;
    const taken = isRunning ? this.branches.onCall(identity, found, call) : undefined;
    if (taken !== undefined) {
      scheduler.perform(log.put(new Map([[PATHS.mixedUp, ""]])));
      host.abort(mixedUp(taken, log.loaded));
      return false;
    }
    const position = found && this.branches.positionFor(found);
    if (position !== undefined && isRunning) scheduler.reserve(call, position);
    return true;
  }
}
