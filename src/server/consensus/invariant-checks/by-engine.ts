/**
 * Selects the properties to check for each protocol. Most follow from the engine contract (`engine.ts`) and apply to
 * all. Those that assume that followers replicate a prefix of the leader's log apply only to Raft and Zab.
 */

import type { EngineInspector } from "../inspect.ts";
import { paxosProperties } from "../paxos/invariant-checks/properties.ts";
import { zabProperties } from "../zab/invariant-checks/properties.ts";
import { CheckQuorum } from "./check-quorum.ts";
import { CommitRule } from "./commit-rule.ts";
import { CommittedEntries } from "./committed-entries.ts";
import { ConfigurationSafety } from "./configuration-safety.ts";
import { Durability } from "./durability.ts";
import { ElectedByQuorum } from "./elected-by-quorum.ts";
import { ElectionSafety } from "./election-safety.ts";
import { FreshReads } from "./fresh-reads.ts";
import { LeaderAppendOnly } from "./leader-append-only.ts";
import { LeaderCompleteness } from "./leader-completeness.ts";
import { LogMatching } from "./log-matching.ts";
import { MonotonicCommit } from "./monotonic-commit.ts";
import { MonotonicEpoch } from "./monotonic-epoch.ts";
import { OneVote } from "./one-vote.ts";
import { PersistBeforeSend } from "./persist-before-send.ts";
import type { ObservedGroup, Property } from "./property.ts";
import { SnapshotIsSent } from "./snapshot-is-sent.ts";
import { SnapshotSafety } from "./snapshot-safety.ts";
import { StalledLeaderStepsDown } from "./stalled-leader-steps-down.ts";
import { StateMachineSafety } from "./state-machine-safety.ts";
import { TransferTerminates } from "./transfer-terminates.ts";

type PropertySet = (group: ObservedGroup, inspector: EngineInspector) => readonly Property[];

const commonProperties: PropertySet = (group, inspector) => [
  new Durability(),
  new ElectionSafety(),
  new ElectedByQuorum(group),
  new StateMachineSafety(group),
  new OneVote(),
  new PersistBeforeSend(group),
  new MonotonicEpoch(inspector),
  new MonotonicCommit(),
  new FreshReads(group),
  new SnapshotSafety(group),
  new CheckQuorum(),
  new TransferTerminates(),
  new StalledLeaderStepsDown(),
  new SnapshotIsSent(),
];

/**
 * Creates the properties checked for Raft and Zab, where each member holds a prefix of a leader's log.
 * @param ownEpochOnly see `CommitRule`.
 */
const logProperties =
  (ownEpochOnly: boolean): PropertySet =>
  (group) => [
    new CommitRule(group, ownEpochOnly),
    new CommittedEntries(group),
    new LeaderAppendOnly(),
    new LogMatching(),
    new LeaderCompleteness(group),
    new ConfigurationSafety(group),
  ];

/** The properties checked for Paxos, where each slot holds a value accepted in some ballot. */
const slotProperties: PropertySet = (group) => [
  // A value is chosen once a quorum accepts it in one ballot, even if it was first proposed in an earlier epoch.
  new CommitRule(group, /* ownEpochOnly */ false),
  new LeaderAppendOnly(),
  new LeaderCompleteness(group),
  ...paxosProperties(group),
];

/** Additional properties of each protocol, by protocol name. */
const protocolProperties: ReadonlyMap<string, PropertySet> = new Map([
  ["raft", logProperties(/* ownEpochOnly */ true)],
  ["paxos", slotProperties],
  // Once a quorum has adopted a leader's history, all of it is committed, including entries of earlier epochs.
  [
    "zab",
    (group, inspector) => [...zabProperties(group), ...logProperties(/* ownEpochOnly */ false)(group, inspector)],
  ],
]);

/**
 * Returns the properties to check. Protocol-specific ones come first, because they report a violation more precisely.
 * @param engine the protocol's name. An unknown protocol gets only the common properties.
 */
export function propertiesOf(engine: string, group: ObservedGroup, inspector: EngineInspector): readonly Property[] {
  return [...(protocolProperties.get(engine)?.(group, inspector) ?? []), ...commonProperties(group, inspector)];
}
