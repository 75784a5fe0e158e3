/** Describes Multi-Paxos as a selectable consensus engine. */
import type { EngineKind } from "../engine-kind.ts";
import { acceptedEpochs } from "./accepted-epochs.ts";
import { genesis } from "./genesis.ts";
import { paxosInspector } from "./inspect.ts";
import { Paxos } from "./paxos.ts";

export const paxosKind: EngineKind = {
  name: "paxos",
  create: (options, start, now) => new Paxos(options, start, now),
  genesis,
  inspector: paxosInspector,
  acceptedEpochs,
  flexibleQuorums: true,
};
