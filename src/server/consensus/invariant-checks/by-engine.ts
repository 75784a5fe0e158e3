/**
 * Which properties hold for which protocol. Most are promises of the contract (`engine.ts`), whoever keeps them; those
 * of a log that only ever grows behind its leader's are Raft's and Zab's.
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

/** Members hold one leader's log, each up to some entry. */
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

/** Members hold slots, each with a value of some ballot. */
const slotProperties: PropertySet = (group) => [
  new CommitRule(group, false),
  new LeaderAppendOnly(),
  new LeaderCompleteness(group),
  ...paxosProperties(group),
];

/** What holds of one protocol beside what holds of all, by its name. */
const protocolProperties: ReadonlyMap<string, PropertySet> = new Map([
  ["raft", logProperties(true)],
  ["paxos", slotProperties],
  // A leader's whole history counts as its own once a quorum has taken it over.
  ["zab", (group, inspector) => [...zabProperties(group), ...logProperties(false)(group, inspector)]],
]);

/**
 * A protocol's own properties first: they say more precisely what went wrong.
 * @param engine the protocol's name; of one that is not known here, what holds of all.
 */
export function propertiesOf(engine: string, group: ObservedGroup, inspector: EngineInspector): readonly Property[] {
  return [...(protocolProperties.get(engine)?.(group, inspector) ?? []), ...commonProperties(group, inspector)];
}
