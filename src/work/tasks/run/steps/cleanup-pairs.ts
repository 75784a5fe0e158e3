/**
 * Pairs a step that follows a failure with an earlier cleanup that has its name and its function. Both are one
 * compensation, which must have one idempotency key. The name alone may be that of the step to undo, or of a partial refund.
 *
 * A loop may repeat its work after that step, without a new registration. The cleanup must then run although the step is
 * done. The repeated call may also be harmless, such as a status update, so the cleanup keeps the step's key.
 */
import { decodeItem, idempotencyKey, PATHS, type Step, type StepIdentity } from "../../format/steps/step-format.ts";
import { isUnplaced } from "../../format/steps/step-order.ts";
import type { StepLog } from "../log/step-log.ts";
import type { Replay } from "../replay.ts";
import type { StepFunction } from "./step-functions.ts";

/** The property in which a wrapper of the test kit keeps the application's function. */
export const WRAPPED: unique symbol = Symbol("wrapped function");

type Run = StepFunction["run"] & { readonly [WRAPPED]?: unknown };

type PairedStep = StepIdentity & Pick<Step, "generation" | "cleanup">;

type WorkKind = "step" | "call";

interface Registration {
  readonly run: unknown;
  /** The last step that this run has paired with it, until the work is repeated. */
  step?: PairedStep | undefined;
  /** The names of the first step and the first child between the registration and its step. */
  readonly work: { [Kind in WorkKind]?: string };
}

export class CleanupPairs {
  readonly #log: Pick<StepLog, "data" | "loaded">;
  readonly #replay: Pick<Replay, "originOf" | "unreached">;
  /** By name, in order. */
  readonly #registrations = new Map<string, Registration[]>();
  /** By path. */
  readonly #called = new Map<string, PairedStep>();
  /** The paths of the paired steps after which the work was repeated. */
  readonly #outdated = new Set<string>();

  constructor(log: Pick<StepLog, "data" | "loaded">, replay: Pick<Replay, "originOf" | "unreached">) {
    this.#log = log;
    this.#replay = replay;
  }

  /** Returns the cleanup's number among those of its name, from 1. */
  register(name: string, run: Run): number {
    const named = this.#registrations.get(name) ?? [];
    this.#registrations.set(name, named);
    return named.push({ run: run[WRAPPED] ?? run, work: {} });
  }

  /** Called with each `task.step`. Returns the number of its cleanup, if it has one. */
  onCall(identity: StepIdentity, found: Step | undefined, run: Run, followsFailure: boolean): number | undefined {
    const named = this.#registrations.get(identity.name);
    const stored = storedCleanupOf(found);
    const own = run[WRAPPED] ?? run;
    if (named?.some((each) => each.run === own) !== true) this.onWork("step", identity.name);
    // A retry may have undone the failure that a stored step has followed.
    if (named === undefined || !(followsFailure || stored !== undefined || found?.wasKept)) return undefined;
    const earlier = stored === undefined ? undefined : named[stored - 1];
    // Compensations run in reverse order. A step beyond their number repeats one, probably because that has failed.
    const chosen =
      (earlier?.run === own ? earlier : undefined) ??
      named.findLast((each) => each.run === own && each.step === undefined) ??
      named.findLast((each) => each.run === own && each.step !== undefined && !this.#isDone(each.step)) ??
      named.findLast((each) => each.run === own);
    if (chosen === undefined) return undefined;
    const { generation } = this.#replay.originOf("step", found);
    chosen.step = { ...identity, generation, cleanup: named.lastIndexOf(chosen) + 1 };
    this.#called.set(PATHS.step(identity), chosen.step);
    return chosen.step.cleanup;
  }

  /** Called with each step or child that is no compensation. It belongs to the latest cleanup of each name. */
  onWork(kind: WorkKind, name: string): void {
    for (const named of this.#registrations.values()) {
      const latest = named.at(-1);
      if (latest === undefined) continue;
      if (latest.step === undefined) latest.work[kind] ??= name;
      else if (latest.work[kind] === name) {
        this.#outdated.add(PATHS.step(latest.step));
        latest.step = undefined;
      }
    }
  }

  /**
   * Returns a function that finds the last step of a cleanup, once the replay has ended. The records add the steps that the
   * replay has not reached. The calls add those that a legacy worker has stored, and those that nothing has.
   */
  finder(): (name: string, cleanup: number) => { readonly key: string; readonly isDone: boolean } | undefined {
    const unreached = this.#log.loaded.filter(
      (step) => storedCleanupOf(step) !== undefined && !this.#called.has(PATHS.step(step)),
    );
    const steps = [...unreached, ...this.#called.values()].sort((a, b) => a.occurrence - b.occurrence);
    const last = new Map(steps.map((step) => [`${step.cleanup} ${step.name}`, step]));
    return (name, cleanup) => {
      const step = last.get(`${cleanup} ${name}`);
      return step && { key: idempotencyKey(step), isDone: this.#isDone(step) && !this.#isOutdated(step, cleanup) };
    };
  }

  /** After a deploy, the replay may not reach the repeated work, so this also looks at the records. */
  #isOutdated(step: PairedStep, cleanup: number): boolean {
    const path = PATHS.step(step);
    if (this.#outdated.has(path)) return true;
    const named = this.#registrations.get(step.name) ?? [];
    const { started = Number.POSITIVE_INFINITY } = this.#log.loaded.find((each) => PATHS.step(each) === path) ?? {};
    const work: Partial<Record<string, string>> = cleanup === named.length ? (named.at(-1)?.work ?? {}) : {};
    return this.#replay.unreached.some((each) => each.started > started && work[each.kind] === each.name);
  }

  #isDone(step: StepIdentity): boolean {
    const path = PATHS.step(step);
    const stored = this.#log.data.get(path);
    return stored !== undefined && decodeItem<Step>(path, stored).state === "done";
  }
}

/** A step that a retry has discarded belongs to work that is done again, and needs a new compensation. */
function storedCleanupOf(step: Step | undefined): number | undefined {
  return step === undefined || isUnplaced(step) ? undefined : step.cleanup;
}
