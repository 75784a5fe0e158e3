/** The available consensus protocols. One is selected by name when a cluster is bootstrapped. */
import type { EngineKind } from "./engine-kind.ts";
import { type EngineName, engineNames } from "./engine-names.ts";
import { paxosKind } from "./paxos/kind.ts";
import { acceptedEpochs as raftAcceptedEpochs } from "./raft/accepted-epochs.ts";
import { genesis as raftGenesis } from "./raft/genesis.ts";
import { raftInspector } from "./raft/inspect.ts";
import { Raft } from "./raft/raft.ts";
import { zabKind } from "./zab/kind.ts";

const raft: EngineKind = {
  name: "raft",
  create: (options, start, now) => new Raft(options, start, now),
  genesis: raftGenesis,
  inspector: raftInspector,
  acceptedEpochs: raftAcceptedEpochs,
};

export type { EngineKind } from "./engine-kind.ts";

/** Protocols by name. */
export type Engines = ReadonlyMap<string, EngineKind>;

const kinds: Readonly<Record<EngineName, EngineKind>> = { raft, paxos: paxosKind, zab: zabKind };

/** All protocols, in the order of `engineNames`. */
export const engines: Engines = new Map(engineNames.map((name) => [name, kinds[name]]));
