/** Describes Multi-Paxos as a selectable consensus engine. */
import type { EngineKind } from "../engine-kind.ts";
import { acceptedEpochs } from "./accepted-epochs.ts";
import { genesis } from "./genesis.ts";
import { paxosPeek } from "./inspect.ts";
import { Paxos } from "./paxos.ts";

export const paxosKind: EngineKind = {
  name: "paxos",
  create: (options, start, now) => new Paxos(options, start, now),
  genesis,
  inspector: paxosPeek,
  acceptedEpochs,
  flexibleQuorums: true,
};
