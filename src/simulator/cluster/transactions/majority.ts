/**
 * Checks the availability guarantee of three-phase commit: a connected majority finishes a transaction without the
 * coordinator or its cluster.
 */

import { SeededRandom } from "../../../server/consensus/random.ts";
import { isThreePhase } from "../../../transactions/names.ts";
import type { RecipeWorkload } from "../recipes/workload.ts";
import type { World } from "../world/world.ts";
import type { Transfer } from "./history.ts";

export interface Outage {
  /** Describes the branches that a reachable majority has yet to finish. */
  unfinished(): string[];
  /** Restarts the databases. The liveness phase restarts the cluster. */
  end(): void;
}

/**
 * Crashes the cluster, all clients (which are the coordinators) and a minority of the databases. Only the clients
 * restart, to run recovery.
 */
export function beginOutage(world: World, workload: RecipeWorkload): Outage {
  const random = new SeededRandom(world.plan.seed ^ 0x6d61_6a6f);
  const up = [...workload.databases];
  const down = Array.from({ length: random.below(Math.ceil(up.length / 2)) }).flatMap(() =>
    up.splice(random.below(up.length), 1),
  );
  for (const member of world.members) {
    if (member.state === "removed" || member.state === "refusing") continue;
    member.supervised = false;
    member.die(true);
  }
  for (const database of down) database.end(true);
  for (const program of workload.clients) {
    workload.end(program, true);
    workload.begin(program);
  }
  const hasMajority = ({ reads }: Transfer): boolean => {
    const participants = new Set(reads.map(({ participant }) => participant));
    return 2 * up.filter(({ name }) => participants.has(name)).length > participants.size;
  };
  const due = workload.transactions.transfers.filter((one) => isThreePhase(one.name) && hasMajority(one));
  for (const { name } of due) {
    if (up.some(({ state }) => state.prepared.includes(name)))
      world.observer.coverage.hit("3PC left to a majority with the cluster down");
  }
  return {
    unfinished: () =>
      up.flatMap((database) => {
        if (!database.isOpen) return [`${database.name} is starting`];
        const { prepared } = database.state;
        return due
          .filter(({ name }) => prepared.includes(name))
          .map(({ name }) => `${name}, in doubt in ${database.name}`);
      }),
    end: () => {
      for (const database of down) database.start();
    },
  };
}

/**
 * Counts three-phase transactions by outcome, and by whether a process other than the coordinator finished a database's
 * branch.
 */
export function countOutcomes(world: World, { transactions, databases }: RecipeWorkload): void {
  const endings = Map.groupBy(
    databases.flatMap(({ state }) =>
      state.entries.flatMap((entry) => (entry.is === "committed" || entry.is === "aborted" ? [entry] : [])),
    ),
    ({ name }) => name,
  );
  for (const { name, program } of transactions.transfers) {
    const entries = endings.get(name);
    if (entries?.[0] === undefined || !isThreePhase(name)) continue;
    const by = entries.some((entry) => entry.by !== program) ? "recovery in another process" : "its own process";
    world.observer.coverage.hit(`3PC ${entries[0].is} by ${by}`);
  }
}
