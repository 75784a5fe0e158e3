/** All mutants of the mutation suite. */
import type { Mutant } from "./mutant.ts";
import { coordinator } from "./mutants/coordinator.ts";
import { elections } from "./mutants/elections.ts";
import { entities } from "./mutants/entities.ts";
import { fastPaths } from "./mutants/fast-paths.ts";
import { keyspace } from "./mutants/keyspace.ts";
import { leases } from "./mutants/leases.ts";
import { membership } from "./mutants/membership.ts";
import { paxos } from "./mutants/paxos.ts";
import { reads } from "./mutants/reads.ts";
import { recipes } from "./mutants/recipes.ts";
import { repair } from "./mutants/repair.ts";
import { replica } from "./mutants/replica.ts";
import { replication } from "./mutants/replication.ts";
import { routing } from "./mutants/routing.ts";
import { server } from "./mutants/server.ts";
import { steps } from "./mutants/steps.ts";
import { storage } from "./mutants/storage.ts";
import { threePhase } from "./mutants/three-phase.ts";
import { transactions } from "./mutants/transactions.ts";
import { transport } from "./mutants/transport.ts";
import { watches } from "./mutants/watches.ts";
import { work } from "./mutants/work.ts";
import { zab } from "./mutants/zab.ts";

export const mutants: readonly Mutant[] = [
  ...elections,
  ...replication,
  ...reads,
  ...membership,
  ...paxos,
  ...zab,
  ...storage,
  ...repair,
  ...transport,
  ...replica,
  ...keyspace,
  ...leases,
  ...watches,
  ...server,
  ...transactions,
  ...threePhase,
  ...coordinator,
  ...recipes,
  ...routing,
  ...work,
  ...steps,
  ...entities,
  ...fastPaths,
];
