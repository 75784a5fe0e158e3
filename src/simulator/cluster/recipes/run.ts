/**
 * Drives the client processes of a run. They first run under faults. After the faults end, every client must make
 * progress, and after the clients stop, no locks, messages or transactions may remain. Finally, their histories are
 * checked against the reference history.
 */
import { checkEntities } from "../checkers/entities/index.ts";
import { recipeCheckers } from "../checkers/recipes/index.ts";
import { checkRateLimits } from "../checkers/recipes/rate-limits.ts";
import { checkRouting } from "../checkers/routing.ts";
import { checkSteps } from "../checkers/steps/index.ts";
import { transactionCheckers } from "../checkers/transactions/index.ts";
import { checkFairOrder } from "../checkers/work/fair-order.ts";
import { checkFairWait } from "../checkers/work/fair-wait.ts";
import { checkGroups } from "../checkers/work/groups.ts";
import { countFeatures, featureCheckers, workCheckers } from "../checkers/work/index.ts";
import { checkLabels } from "../checkers/work/labels.ts";
import { checkOutages } from "../checkers/work/outages.ts";
import { checkUniqueKeys } from "../checkers/work/unique-keys.ts";
import { describeStall } from "../describe-stall.ts";
import type { RecipePlan } from "../plan/recipe-plan.ts";
import { routingHistoryOf } from "../routing/history.ts";
import { checkScenarios } from "../steps/scenarios/operations.ts";
import { beginOutage, countOutcomes } from "../transactions/majority.ts";
import { countEagerStarts } from "../work/eager-starts.ts";
import type { World } from "../world/world.ts";
import { ClientNemesis } from "./client-nemesis.ts";
import { admissionsOf } from "./rate-operations.ts";
import { RateRecovery } from "./rate-recovery.ts";
import { RecipeWorkload } from "./workload.ts";

/**
 * The liveness deadline is this time plus `BOUND_TTLS` session TTLs, because a dead client's locks last until its
 * session expires.
 */
const BOUND_MS = 60_000;
const BOUND_TTLS = 5;
const POLL_INTERVAL_MS = 20;

export class RecipeRun {
  readonly workload: RecipeWorkload;
  readonly nemesis: ClientNemesis;
  readonly #world: World;

  constructor(world: World, plan: RecipePlan) {
    this.#world = world;
    this.workload = new RecipeWorkload(world, plan);
    this.nemesis = new ClientNemesis(world, this.workload);
    world.clientHosts = this.workload.clients.map(({ machine }) => machine.host);
  }

  start(): void {
    this.workload.start();
    this.nemesis.start();
  }

  /** Checks that three-phase transactions finish while their coordinators and the cluster stay down. */
  async loseCoordinators(): Promise<void> {
    this.nemesis.heal();
    const outage = beginOutage(this.#world, this.workload);
    await this.#expectEventually("a connected majority finishes", () => outage.unfinished());
    outage.end();
  }

  /**
   * Ends the client faults and checks that every client makes progress. Then stops the clients and checks that they
   * leave nothing behind. Call this after the members have recovered.
   */
  async checkLiveness(): Promise<void> {
    const { workload } = this;
    this.nemesis.heal();
    workload.faultsEnded = true;
    this.#world.trace.note("world", "client faults have ended");
    await this.#expectEventually("every client makes progress", () => workload.waiting());
    if (this.#world.violation === null && workload.plan.steps !== undefined) {
      await this.#expectEventually("every workflow finishes", () =>
        workload.steps.isFinished ? [] : ["a workflow is unfinished", ...workload.leftBehind()],
      );
    }
    if (this.#world.violation !== null) return;
    workload.stop();
    await this.#expectEventually("nothing is left behind", () => workload.leftBehind());
    if (this.#world.violation === null && workload.plan.recipes.includes("rate limiters")) {
      const recovery = new RateRecovery(this.#world, workload);
      recovery.start();
      await this.#expectEventually("a limiter admits every waiter", () => recovery.pending());
    }
  }

  checkHistories(): void {
    const world = this.#world;
    const { recorder, work, transactions, databases } = this.workload;
    const { reference } = world.observer;
    const { plan } = this.workload;
    if (plan.entities !== undefined) {
      const violation = checkEntities(this.workload.entities, reference, world.observer.coverage);
      return violation === null ? undefined : world.violated(violation.property, violation.message);
    }
    if (plan.recipes.includes("routing")) {
      const violation = checkRouting(routingHistoryOf(this.workload), reference, world.observer.coverage);
      return violation === null ? undefined : world.violated(violation.property, violation.message);
    }
    if (plan.recipes.includes("groups")) {
      const { coverage } = world.observer;
      const violation = checkGroups(work.groupCounts, reference, coverage) ?? checkLabels(reference, coverage);
      return violation === null ? undefined : world.violated(violation.property, violation.message);
    }
    if (plan.work !== null || plan.steps !== undefined) countFeatures(work, reference, world.observer.coverage);
    if ((plan.work ?? plan.steps)?.eagerStart === true) countEagerStarts(reference, world.observer.coverage);
    if (plan.steps !== undefined) {
      let violation = checkSteps(this.workload.steps, reference, world.observer.coverage);
      violation ??= checkScenarios(this.workload.steps.instances, plan, world.observer.coverage);
      violation ??= checkLabels(reference, world.observer.coverage);
      for (const checker of featureCheckers) violation ??= checker.check(work, reference);
      return violation === null ? undefined : world.violated(violation.property, violation.message);
    }
    for (const checker of recipeCheckers) {
      const violation = checker.check(recorder, reference);
      if (violation !== null) return world.violated(violation.property, violation.message);
    }
    for (const checker of workCheckers) {
      const violation = checker.check(work, reference);
      if (violation !== null) return world.violated(violation.property, violation.message);
    }
    const mislabelled = checkLabels(reference, world.observer.coverage);
    if (mislabelled !== null) return world.violated(mislabelled.property, mislabelled.message);
    if (plan.work !== null && plan.recipes.includes("tenants")) {
      const violation =
        checkFairOrder(reference, plan.work.capacity, world.observer.coverage) ??
        checkFairWait(reference, plan.programs * plan.work.capacity, world.observer.coverage);
      if (violation !== null) return world.violated(violation.property, violation.message);
    }
    if (plan.recipes.includes("outages")) {
      const violation = checkOutages(work, reference, world.observer.coverage);
      if (violation !== null) return world.violated(violation.property, violation.message);
    }
    if (plan.recipes.includes("unique")) {
      const violation = checkUniqueKeys(work, reference, world.observer.coverage);
      if (violation !== null) return world.violated(violation.property, violation.message);
    }
    if (plan.recipes.includes("rate limiters")) {
      const violation = checkRateLimits(admissionsOf(recorder), reference, world.observer.coverage);
      if (violation !== null) return world.violated(violation.property, violation.message);
    }
    countOutcomes(world, this.workload);
    const databaseHistories = databases.map(({ name, state }) => ({ name, entries: state.entries }));
    for (const checker of transactionCheckers) {
      const violation = checker.check(
        { transfers: transactions.transfers, sagas: transactions.sagas, databases: databaseHistories },
        reference,
      );
      if (violation !== null) return world.violated(violation.property, violation.message);
    }
  }

  async #expectEventually(property: string, pending: () => string[]): Promise<void> {
    const world = this.#world;
    const boundMs = BOUND_MS + BOUND_TTLS * this.workload.plan.ttlMs;
    const end = world.timeline.now + boundMs;
    while (world.timeline.now < end) {
      await world.timeline.run(POLL_INTERVAL_MS, () => world.violation !== null);
      if (world.violation !== null || pending().length === 0) return;
    }
    const lines = [`not within ${boundMs} ms of virtual time`, ...pending(), ...describeStall(world)];
    world.violated(property, lines.join("\n"));
  }
}
