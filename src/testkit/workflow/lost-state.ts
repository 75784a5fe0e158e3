/**
 * Finds values that a replay or a new process loses. Crashes alone miss them, because pinned results hide what a step
 * has computed, and because a wait or a cancellation replays the handler even in the first run.
 *
 * Steps may return anything, so a difference counts only if it follows its cause through every repetition of both runs.
 */
import { type Claim, pathClaims, valueClaims } from "./claims.ts";
import type { Plan } from "./trace.ts";
import { differs } from "./verdicts.ts";
import type { Run, Runner } from "./workflow-run.ts";

/**
 * The order in which the reference and the suspect are repeated. It has no period for a counter to follow, and a coin
 * follows it about once in a million times.
 */
const REPETITIONS = "SRSSRRSSRRSRSSRSRR";
const REMEDY =
  "A replay skips the functions of finished steps, reads the time again, and may run in another process. Return the value from a step, instead of keeping it in a variable or a cache.";

interface Runs {
  readonly first: Run;
  readonly second: Run;
  readonly crashed: readonly Run[];
  readonly strict: boolean;
  /** Whether a run has the steps and the outcome of the first. */
  readonly agrees: (run: Run) => boolean;
}

/**
 * Returns a note for each comparison that was not possible.
 * @throws QuorateError `WORKFLOW_DIFFERS`
 */
export async function findLostState(run: Runner, { first, second, crashed, strict, agrees }: Runs): Promise<string[]> {
  // An application can wait for what these runs prevent, such as the state `waiting`.
  const plan = { ...second.trace.plan, maxStrides: 2 * first.strides + 20 * first.trace.size + 50 };
  const unbroken = await run({ ...plan, replays: "never" });
  const forced = await run({ ...plan, replays: "always" });
  const replayed = agrees(forced) && isComparable(unbroken, forced) ? forced : second;
  const skipped = first.trace.replays.skippedStep ?? replayed.trace.replays.skippedStep;
  if (skipped !== undefined)
    throw differs("in a replay", `it did not reach ${skipped}, which had finished before`, REMEDY);

  // A handler that waits in its worker uses up `runMs`, and its deadline does not follow the jumps of the clock.
  const hasTimeLimit = unbroken.trace.replays.hasTimedOut || first.failures.some((reason) => /deadline/i.test(reason));
  const canCompare = !hasTimeLimit && isComparable(unbroken, replayed);
  if (canCompare) {
    const claims = [...pathClaims(unbroken, replayed), ...valueClaims(unbroken, true)];
    await new Comparison(run, unbroken, claims).check(replayed, "in a replay");
  }
  const stable = valueClaims(second, strict).filter((claim) => claim(first) === null);
  const comparison = new Comparison(run, second, stable, plan.maxStrides);
  for (const other of crashed) {
    if (isComparable(second, other)) await comparison.check(other, `with a crash ${other.trace.plan.crash}`);
  }
  return canCompare
    ? []
    : ["the run without replays was not compared: it met a time limit, did not end, or ran its steps in another order"];
}

function isComparable(reference: Run, other: Run): boolean {
  const haveEnded = [reference, other].every(({ outcome }) => outcome.state !== "unfinished");
  return haveEnded && reference.trace.observed.hasOrderOf(other.trace.observed);
}

class Comparison {
  readonly #run: Runner;
  readonly #plan: Plan;
  /** Those that every repetition of the reference has satisfied. */
  #claims: readonly Claim[];

  constructor(run: Runner, reference: Run, claims: readonly Claim[], maxStrides?: number) {
    this.#run = run;
    this.#plan = { ...reference.trace.plan, ...(maxStrides !== undefined && { maxStrides }) };
    this.#claims = claims;
  }

  /** @throws QuorateError `WORKFLOW_DIFFERS` */
  async check(suspect: Run, when: string): Promise<void> {
    const { plan, hasRepeatedNames } = suspect.trace;
    const trials = [
      { isReference: true, plan: { ...this.#plan, isVaried: true } },
      { isReference: false, plan: { ...plan, isVaried: true } },
      // Parallel branches that share a name can get each other's pinned results.
      ...(hasRepeatedNames ? [{ isReference: false, plan: { ...plan, pinned: undefined } }] : []),
      ...REPETITIONS.split("").map((each, at) => ({
        isReference: each === "R",
        plan: { ...(each === "R" ? this.#plan : plan), seed: at + 2 },
      })),
    ];
    let broken = this.#claims.filter((claim) => claim(suspect) !== null);
    for (const trial of trials) {
      if (broken.length === 0) return;
      const repeated = await this.#run(trial.plan);
      if (trial.isReference) this.#claims = this.#claims.filter((claim) => claim(repeated) === null);
      broken = broken.filter((claim) => (claim(repeated) === null) === trial.isReference);
    }
    const difference = broken[0]?.(suspect);
    if (difference) throw differs(when, difference, REMEDY);
  }
}
