/** Routes the applier's events to the parts of a replica that depend on the applied state. */

import type { Input } from "../consensus/engine.ts";
import { isMember } from "../consensus/membership.ts";
import type { ApplierEvents } from "./applier.ts";
import type { Replica } from "./interface.ts";
import type { LeaderTracker } from "./leader-tracker.ts";
import type { LeaseCarryOver } from "./lease-carry-over.ts";
import type { Leasing } from "./leasing.ts";
import type { LogTrimmer } from "./log-trimmer.ts";
import type { Peers } from "./peers.ts";
import type { Proposer } from "./proposer.ts";
import type { Reads } from "./reads.ts";
import type { Reconfigurations } from "./reconfigurations.ts";
import type { RecoveredAuth } from "./recovered-auth.ts";
import type { Snapshots } from "./snapshots.ts";

interface Parts {
  readonly proposer: Proposer;
  readonly reads: Reads;
  readonly recoveredAuth: RecoveredAuth;
  readonly snapshots: Snapshots;
  readonly trimmer: LogTrimmer;
  readonly peers: Peers;
  readonly leaderTracker: LeaderTracker;
  readonly reconfigurations: Reconfigurations;
  readonly leasing: Leasing;
  readonly carryOver: LeaseCarryOver;
  readonly removed: () => void;
  readonly step: (input: Input) => void;
  readonly failed: (error: unknown) => void;
  readonly wake: () => void;
}

export function applierEvents(replica: Replica, parts: Parts): ApplierEvents {
  const { proposer, reads, recoveredAuth, snapshots, trimmer, peers, leaderTracker, reconfigurations, leasing } = parts;
  const { memberId, watches } = replica;
  const updatePeers = (): void => peers.update(replica.keyspace.members.list());
  const leaveIfRemoved = (): void => {
    if (replica.keyspace.members.wasRemoved(memberId)) parts.removed();
  };
  return {
    isAwaited: (name) => proposer.isOwn(name),
    batchApplied: (name, results) => proposer.applied(name, results),
    entryApplied: (entry) => {
      recoveredAuth.applied(entry);
      proposer.epochApplied(entry.epoch);
      parts.carryOver.entryApplied(entry.epoch);
      snapshots.entryApplied(entry.data.length);
      trimmer.entryApplied(entry.index, entry.data.length);
    },
    membersChanged: () => {
      updatePeers();
      leaderTracker.notifyListeners();
    },
    membershipApplied: (membership, context) => {
      updatePeers();
      if (context.length > 0) reconfigurations.applied(context);
      if (!isMember(membership, memberId)) leaveIfRemoved();
      leaderTracker.notifyListeners();
    },
    leaseGranted: (id, ttl) => leasing.granted(id, ttl),
    leaseRevoked: (id) => leasing.revoked(id),
    compacting: () => watches.publish(),
    compacted: () => watches.compacted(),
    installed: (meta) => {
      recoveredAuth.applied(meta);
      parts.carryOver.snapshotInstalled(meta.epoch);
      proposer.outcomeLost(replica.keyspace.revision);
      watches.replaceSource(replica.keyspace);
      updatePeers();
      parts.step({ type: "applied", index: meta.index });
      reads.applied(meta.index);
      snapshots.installed(meta);
      leaveIfRemoved();
    },
    failed: parts.failed,
    wake: parts.wake,
  };
}
