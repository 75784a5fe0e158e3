/** Runs one simulation from a seed: a workload under faults, then the liveness check, then all history checkers. */

import { historyCheckers } from "./checkers/index.ts";
import { leaseExpiry } from "./checkers/lease-expiry.ts";
import { leaseOutages } from "./checkers/lease-outages.ts";
import { Workload } from "./clients/workload.ts";
import { damageMajority } from "./faults/majority-damage.ts";
import { Nemesis } from "./faults/nemesis.ts";
import { Liveness } from "./liveness.ts";
import { drawPlan, type PlanOptions } from "./plan/draw.ts";
import { outagesOf } from "./plan/draw-outages.ts";
import type { Plan } from "./plan/plan.ts";
import { RecipeRun } from "./recipes/run.ts";
import { settle } from "./settle.ts";
import { fullStackOf, hideStackFrames } from "./stack-frames.ts";
import { checkThinLinks } from "./thin-links.ts";
import { World } from "./world/world.ts";

export interface SeedOptions extends PlanOptions {
  readonly seed: number;
  /** The number of trace lines to keep. Defaults to 0. */
  readonly keepLines?: number;
}

export interface SeedResult {
  readonly seed: number;
  readonly plan: Plan;
  readonly failure: { readonly property: string; readonly message: string } | null;
  /** A hash of all events, used to check whether two runs were identical. */
  readonly traceHash: string;
  readonly trace: readonly string[];
  readonly virtualMs: number;
  readonly events: number;
  readonly calls: number;
  /** The number of calls that returned a successful response. */
  readonly succeeded: number;
  readonly entries: number;
  /** The number of faults that started, by kind. */
  readonly faults: ReadonlyMap<string, number>;
  /** The coverage counters: how often each rare path was reached, by name. */
  readonly coverage: ReadonlyMap<string, number>;
}

export function runSeed(options: SeedOptions): Promise<SeedResult> {
  return runPlan(drawPlan(options.seed, options), options.keepLines ?? 0);
}

/** Runs a plan, which the caller may have modified after generating it from a seed. */
export async function runPlan(plan: Plan, keepLines = 0): Promise<SeedResult> {
  using _hidden = hideStackFrames();
  const world = new World({ plan, keepLines, settle });
  const workload = new Workload(world);
  const nemesis = new Nemesis(world);
  const recipes = plan.recipes === null ? null : new RecipeRun(world, plan.recipes);
  try {
    workload.start();
    nemesis.start();
    recipes?.start();
    await world.timeline.run(plan.durationMs, () => world.violation !== null);
    if (world.violation === null && recipes === null) await damageMajority(world);
    if (world.violation === null && plan.thinLinks !== undefined) await checkThinLinks(world, workload, plan.thinLinks);
    if (world.violation === null && plan.recipes?.transactions?.threePhase !== undefined) {
      // End all faults first. Otherwise the end of a fault could restart a member during the outage that
      // `loseCoordinators` causes.
      nemesis.end();
      nemesis.heal();
      await recipes?.loseCoordinators();
    }
    if (world.violation === null) await new Liveness(world, nemesis, workload).run(() => recipes?.checkLiveness());
    if (world.violation === null) recipes?.checkHistories();
    // Recipes make writes that are not recorded as calls, which the history checkers would report as violations.
    if (world.violation === null && recipes === null) checkHistory(world);
  } catch (error) {
    world.violated("no exception", fullStackOf(error));
  }
  const { observer } = world;
  const { calls } = observer.recorder;
  return {
    seed: plan.seed,
    plan,
    failure: world.violation,
    traceHash: world.trace.hash,
    trace: world.trace.lines,
    virtualMs: world.timeline.now,
    events: world.timeline.events,
    calls: calls.length,
    succeeded: calls.filter(({ outcome }) => outcome?.type === "succeeded").length,
    entries: observer.reference.index,
    faults: new Map([...nemesis.injected, ...(recipes?.nemesis.injected ?? [])]),
    coverage: observer.coverage.counts,
  };
}

/** Checks the clients' history against the reference history, and reports the first violation. */
function checkHistory(world: World): void {
  const { recorder, reference } = world.observer;
  const { maxLeaseDelayMs, durationMs, checksOutages, cluster } = world.plan;
  const checkers = [...historyCheckers];
  if (maxLeaseDelayMs !== undefined) checkers.push(leaseExpiry(maxLeaseDelayMs, durationMs));
  if (checksOutages === true) checkers.push(leaseOutages(outagesOf(world.plan), cluster.heartbeatMs));
  for (const checker of checkers) {
    const violation = checker.check(recorder, reference);
    if (violation !== null) return world.violated(violation.property, violation.message);
  }
}
