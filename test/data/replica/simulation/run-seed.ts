/**
 * Runs `src/integrations/merging` on four sites in virtual time: calls and faults first, then a period without faults, then the checks.
 *
 *     workload.ts ─┬─ process.ts ── connection.ts ── site.ts      the real keyspace
 *     faults.ts  ──┘       └────────────┴──────────────┴── oracle.ts
 *
 * To print the trace of a seed, optionally with a variant:
 *
 *     node test/data/replica/simulation/trace.ts 17 [small-limits]
 */
import { isDeepStrictEqual } from "node:util";
import { MAX_LATE_MS } from "./connection.ts";
import { injectFault } from "./faults.ts";
import type { Violation } from "./journal.ts";
import type { Item } from "./records.ts";
import { Workload } from "./workload.ts";
import { type Build, type RunOptions, World } from "./world.ts";

export interface Result {
  readonly violations: readonly Violation[];
  /** How often the run reached each situation. */
  readonly reached: ReadonlyMap<string, number>;
  readonly events: number;
}

/** Allows a link's request to time out twice. It is far less than the hour after which a link compares all records anyway. */
const RECOVERY_MS = 150_000;

export async function runSeed(build: Build, seed: number, options: RunOptions = {}): Promise<Result> {
  const world = new World(build, seed, options);
  const { random, plan, journal, timeline } = world;
  const workload = new Workload(world);
  for (let step = 0; step < plan.steps; step++) {
    await world.run(random.between(0, random.bernoulli(0.03) ? 7_000 : world.pick([5, plan.paceMs, plan.paceMs])));
    if (random.bernoulli(plan.faultRate)) injectFault(world);
    else workload.step();
  }
  await heal(world);
  await checkContents(world);
  return { violations: journal.violations, reached: journal.reached, events: timeline.events };
}

async function heal(world: World): Promise<void> {
  const { journal, timeline, sites } = world;
  world.isHealed = true;
  await world.run(MAX_LATE_MS + 2_000);
  // The end of one fault may begin another, as a rollback begins a partition.
  while (timeline.now < world.faultsEndAt) await world.run(world.faultsEndAt - timeline.now + 1);
  journal.trace(() => "HEALED");
  await endOfCalls(world);
  // The links must catch up by themselves, so nothing calls `caughtUp()` yet.
  const lacking = (): string[] =>
    sites.flatMap(({ model }, index) => {
      const next = sites[(index + 1) % sites.length]?.model ?? model;
      return model.knowledge.missingFrom(next.knowledge, Infinity).map((missing) => `${next.name} lacks ${missing}`);
    });
  for (const end = timeline.now + RECOVERY_MS; lacking().length > 0 && timeline.now < end;) await world.run(1_000);
  if (lacking().length > 0) journal.violate("links catch up unasked", `after healing, ${lacking().join(", ")}`);
  for (const process of world.processes) {
    for (const link of process.links) {
      world.call(process, "caughtUp()", async () => {
        if (!(await process.caughtUp(link, RECOVERY_MS)))
          journal.violate("calls end", `${link.name} does not catch up`);
      });
    }
  }
  await endOfCalls(world);
}

async function checkContents(world: World): Promise<void> {
  const { journal, oracle, sites, plan } = world;
  const surviving = oracle.finish(sites.map(({ model }) => model));
  let first: Map<Item, string[] | bigint> | undefined;
  for (const site of sites) {
    const process = world.start({ site, writes: false, peers: [] });
    world.call(process, "the last read", async () => {
      const contents = await process.contents(plan.items);
      for (const [item, result] of contents) oracle.read(process.name, item, result, [surviving.view(item)]);
      first ??= contents;
      if (!isDeepStrictEqual(contents, first)) journal.violate("sites agree", `${site.name} differs from another site`);
    });
  }
  await endOfCalls(world);
}

async function endOfCalls(world: World): Promise<void> {
  if (await world.run(2 * RECOVERY_MS, () => world.pendingCalls.length === 0)) return;
  world.journal.violate("calls end", `still pending: ${world.pendingCalls.join(", ")}`);
}
