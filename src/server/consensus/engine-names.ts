/** The protocol names, importable without loading the engines. The first is the default. */
export const engineNames = ["raft", "paxos", "zab"] as const;

export type EngineName = (typeof engineNames)[number];
