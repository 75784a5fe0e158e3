/**
 * Keeps each stored step with its own call after `retry()`.
 *
 * Repeated names are matched by the order of their calls. A retry runs a failed step again but keeps the steps that
 * started after it, so that order can change. Those kept steps are called "detached".
 *
 * Each step stores which result led to its call (`after`). Following these links back gives a chain of steps, which
 * identifies the step's branch. This check only refuses a match, and never chooses another: `Promise.all`, a race or a
 * limiter can also move a call to another chain.
 */
import type { QuorateError } from "../../../../errors.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { PATHS, type Step, type StepIdentity } from "../../format/steps/step-format.ts";
import { triggersOf } from "../../format/steps/step-order.ts";
import type { Call } from "../run-parts.ts";
import { describeStep } from "../step-warnings.ts";

/** A call of this run. */
interface Node {
  readonly name: string;
  readonly call: Call;
  /** The call whose result has led to this one. */
  readonly parent: Node | undefined;
  hasNewFailure: boolean;
}

/**
 * A stored step that was matched with a call outside its original branch. The match proves wrong if that branch, which
 * continues from the step `owner`, later calls the same name.
 */
interface Borrowed {
  readonly step: Step;
  readonly owner: ByteString;
}

export class BranchCheck {
  readonly #triggers: ReadonlyMap<Step, Step>;
  readonly #retriedAt: number;
  /** The position in the history of the latest result that has led to a step which is not detached. */
  readonly #lastTrigger: number;
  readonly #nodes = new Map<ByteString, Node>();
  readonly #pending = new Set<Node>();
  readonly #repeatedNames = new Set<string>();
  readonly #borrowed = new Map<string, Borrowed>();
  readonly #passed = new Set<Step>();
  #current: Node | undefined;

  /** Returns null unless a retry has kept steps that followed the repeated one. */
  static of(steps: readonly Step[]): BranchCheck | null {
    return steps.some(({ isDetached }) => isDetached) ? new BranchCheck(steps) : null;
  }

  private constructor(steps: readonly Step[]) {
    const detached = steps.filter(({ isDetached }) => isDetached);
    this.#triggers = triggersOf(steps);
    this.#lastTrigger = Math.max(...steps.map(({ isDetached, after = 0 }) => (isDetached ? 0 : after)));
    this.#retriedAt = detached.at(-1)?.started ?? 0;
    for (const step of detached) if (step.occurrence > 1) this.#repeatedNames.add(nameOf(step));
  }

  /**
   * Returns the position in the history at which the handler should get the new result of a repeated step: that of its
   * failure. Returns undefined if an earlier run has already continued past it.
   */
  positionFor({ keepsPosition, finished, failedAt = [] }: Step): number | undefined {
    const position = failedAt.at(-1) ?? 0;
    return keepsPosition && finished === undefined && this.#lastTrigger <= position ? position : undefined;
  }

  onResult(step: Step): void {
    this.#current = this.#nodes.get(PATHS.step(step));
    if (this.#current === undefined) return;
    this.#pending.delete(this.#current);
    const isNew = step.failedAt !== undefined || (step.finished ?? 0) > this.#retriedAt;
    this.#current.hasNewFailure = step.state === "failed" && isNew;
  }

  /** Records a call. If it shows that a stored step is matched with a call of the wrong branch, returns that step. */
  onCall(identity: StepIdentity, found: Step | undefined, call: Call): Step | undefined {
    const name = nameOf(identity);
    const borrowed = this.#borrowed.get(name);
    if (borrowed !== undefined && descends(this.#current, this.#nodes.get(borrowed.owner))) return borrowed.step;
    // A `publish` or `append` with a digest has already been matched by its value.
    if (found?.isDetached === true && found.digest === undefined && this.#isOfOtherBranch(found)) return found;
    if (identity.occurrence > 1) this.#repeatedNames.add(name);
    const node = { name, call, parent: this.#current, hasNewFailure: false };
    this.#nodes.set(PATHS.step(identity), node);
    this.#pending.add(node);
    return undefined;
  }

  /**
   * Remembers a stored `publish` or `append` that did not match the value of a call in another branch, so that its own
   * branch can still match it.
   */
  onPassed(step: Step): void {
    if (step.isDetached === true && !this.#isOfThisBranch(step)) this.#passed.add(step);
  }

  takePassed(matches: (step: Step) => boolean): Step | undefined {
    const step = [...this.#passed].find(matches);
    if (step !== undefined) this.#passed.delete(step);
    return step;
  }

  #isOfThisBranch(step: Step): boolean {
    return descends(this.#current, this.#originOf(step).owner);
  }

  /** Follows the stored chain of a step back to the first call that this run has made too. */
  #originOf(step: Step): {
    readonly skipped: Step[];
    readonly reached: Step | undefined;
    readonly owner: Node | undefined;
  } {
    // The steps of a `catch` block are skipped if the repeated step succeeds.
    const skipped: Step[] = [];
    let reached = this.#triggers.get(step);
    for (; reached !== undefined && !this.#nodes.has(PATHS.step(reached)); reached = this.#triggers.get(reached)) {
      skipped.push(reached);
    }
    return { skipped, reached, owner: reached && this.#nodes.get(PATHS.step(reached)) };
  }

  #isOfOtherBranch(step: Step): boolean {
    const current = this.#current;
    const { skipped, reached, owner } = this.#originOf(step);
    if (reached === undefined || owner === undefined || current === undefined) return false;
    // The step belongs to a later round of a loop.
    if (skipped.some((each) => nameOf(each) === owner.name)) return true;
    if (descends(current, owner)) {
      if (skipped[0] !== undefined) this.#borrowed.set(nameOf(step), { step, owner: PATHS.step(skipped[0]) });
      // A later round has failed now, and may have a `catch` block of its own.
      const since = current.hasNewFailure ? [...chainOf(current)] : [];
      return since.slice(0, since.indexOf(owner)).some(({ name }) => name === owner.name);
    }
    if ([...this.#pending].some((each) => each.call.promise.isAwaited && descends(each, owner))) {
      this.#borrowed.set(nameOf(step), { step, owner: PATHS.step(reached) });
      return (
        [current.name, owner.name, nameOf(step)].some((name) => this.#repeatedNames.has(name)) ||
        shareName(current, owner)
      );
    }
    // The step's branch has ended, so this call follows something like `Promise.all`, and may take the step. The
    // exception is a call that handles a new failure in a similar branch.
    return current.hasNewFailure && shareName(current, owner);
  }
}

export function mixedUp(taken: Step, steps: readonly Step[]): QuorateError {
  const repeated = steps.flatMap((step) => (step.failedAt ?? []).map((position) => ({ step, position })));
  const { kind, name, occurrence } = repeated.sort((a, b) => a.position - b.position)[0]?.step ?? taken;
  return invalidArgument(
    `after retry(), another call would take the stored ${describeStep(taken)}, ` +
      "because calls that share a name now come in another order. " +
      "If another step has just failed, fix that and retry() again. Otherwise use retry({ from: " +
      `${JSON.stringify({ name, occurrence, kind })} }), which repeats that step with its key, ` +
      "and those that started after its failure with new keys. For new tasks, put the item in the names of its steps",
  );
}

/** Whether two chains have had a name in common since they parted, as the branches of one `map` do. */
function shareName(first: Node, second: Node): boolean {
  const [own, other] = [chainOf(first), chainOf(second)];
  const names = new Set([...own].filter((node) => !other.has(node)).map(({ name }) => name));
  return [...other].some((node) => !own.has(node) && names.has(node.name));
}

function chainOf(node: Node): Set<Node> {
  const chain = new Set<Node>();
  for (let at: Node | undefined = node; at !== undefined; at = at.parent) chain.add(at);
  return chain;
}

function descends(node: Node | undefined, ancestor: Node | undefined): boolean {
  for (let at = node; at !== undefined; at = at.parent) if (at === ancestor) return true;
  return false;
}

function nameOf({ kind, name }: StepIdentity): string {
  return `${kind} ${name}`;
}
