/**
 * Membership changes on the leader. A change is validated against the state of the cluster, proposed as one entry, and
 * completed when that entry is applied. The engine accepts one change at a time.
 */

import { murmur3 } from "../../client/placement/murmur3.ts";
import type { MemberId } from "../../environment.ts";
import { assert, type QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { Status } from "../consensus/engine.ts";
import { encodeMemberContext, type Member, type MemberRegistry } from "../state-machine/members.ts";
import type { MemberChange, MemberChanged } from "./interface.ts";
import { peerAddress } from "./peers.ts";
import type { Reconfiguration } from "./reconfigurations.ts";

/** Same default as etcd. */
const DEFAULT_MAX_LEARNERS = 1;
/** A learner can be promoted once it has replicated at least this fraction of the leader's committed log. */
const PROMOTION_READY_FRACTION = 0.9;

export interface MembershipPorts {
  readonly status: () => Status;
  readonly members: () => MemberRegistry;
  /** Refuse changes that would leave the cluster without a working majority. */
  readonly strict: boolean;
  readonly maxLearners?: number | undefined;
  /**
   * Queues a change. `plan` is called when the change reaches the head of the queue. `done` is called when it is
   * applied or refused, or when its outcome is unknown.
   */
  readonly reconfigure: (plan: () => Reconfiguration, done: (error: QuorateError | null) => void) => void;
}

export function changeMembership(change: MemberChange, ports: MembershipPorts): Promise<MemberChanged> {
  return new Promise((resolve, reject) => {
    let planned: Member | null = null;
    const plan = (): Reconfiguration => {
      const result = planChange(change, ports.members().list(), ports);
      planned = result.member;
      return result;
    };
    ports.reconfigure(plan, (error) => {
      if (error !== null) return reject(error);
      const after = ports.members().list();
      assert(planned !== null, "a membership change was applied without having been planned");
      const member: Member = planned;
      const applied = after.find(({ id }) => id === member.id);
      // An addition can be reported as successful before it is applied. See `Reconfiguration.isFinalOnDisk`.
      const isPendingAddition = change.type === "add" && applied === undefined;
      resolve({ member: applied ?? member, members: isPendingAddition ? [...after, member] : after });
    });
  });
}

interface Plan extends Reconfiguration {
  readonly member: Member;
}

function planChange(change: MemberChange, members: readonly Member[], ports: MembershipPorts): Plan {
  switch (change.type) {
    case "add": {
      if (change.peerUrls.length === 0 || !change.peerUrls.every(isPeerUrl)) throw etcdErrors.badMemberUrls();
      const taken = new Set(members.flatMap(({ peerUrls }) => peerUrls));
      if (change.peerUrls.some((url) => taken.has(url))) throw etcdErrors.peerUrlExists();
      if (change.learner) {
        const { maxLearners = DEFAULT_MAX_LEARNERS } = ports;
        if (members.filter(({ isLearner }) => isLearner).length >= maxLearners) throw etcdErrors.tooManyLearners();
      } else if (ports.strict) {
        requireStarted(members, 1, { changed: null, status: ports.status() });
        requireHealthy(ports.status());
      }
      const id = deriveMemberId(change.peerUrls, ports.members());
      const member = { id, name: "", peerUrls: [...change.peerUrls], clientUrls: [], isLearner: change.learner };
      const role = change.learner ? "learner" : "voter";
      return {
        change: { set: [{ id, role }], remove: [] },
        context: encodeMemberContext({ op: "add", member }),
        // With a single voter, the commit needs the new member, but the operator starts that member only after this
        // call returns. The call therefore returns as soon as the entry is on disk.
        isFinalOnDisk: !change.learner && isOnlyVoter(ports.status()),
        member,
      };
    }
    case "remove": {
      const member = findMember(change.id, members);
      if (ports.strict && !member.isLearner) {
        requireStarted(members, -1, { changed: member, status: ports.status() });
        requireReachableWithout(member.id, ports.status());
      }
      return {
        change: { set: [], remove: [member.id] },
        context: encodeMemberContext({ op: "remove", id: member.id }),
        isFinalOnDisk: false,
        member,
      };
    }
    case "promote": {
      const member = findMember(change.id, members);
      if (!member.isLearner) throw etcdErrors.notLearner();
      const status = ports.status();
      const progress = status.peers.get(member.id);
      if (progress === undefined || progress.match < status.commit * PROMOTION_READY_FRACTION || progress.match === 0) {
        throw etcdErrors.learnerNotReady();
      }
      if (ports.strict) requireStarted(members, 1, { changed: member, status });
      const context = encodeMemberContext({ op: "promote", id: member.id });
      return { change: { set: [{ id: member.id, role: "voter" }], remove: [] }, context, isFinalOnDisk: false, member };
    }
  }
}

function isOnlyVoter({ id, membership }: Status): boolean {
  return membership.voters.every((voter) => voter === id);
}

function isPeerUrl(url: string): boolean {
  try {
    peerAddress(url);
    return true;
  } catch {
    return false;
  }
}

function findMember(id: MemberId, members: readonly Member[]): Member {
  const member = members.find((candidate) => candidate.id === id);
  if (member === undefined) throw etcdErrors.memberNotFound();
  return member;
}

/** Returns how many of `voters` voters must be available for the group to both elect a leader and commit entries. */
function requiredVoters(voters: number, { phase2Quorum }: Status): number {
  const majority = Math.floor(voters / 2) + 1;
  if (phase2Quorum === undefined) return majority;
  const accepting = Math.min(phase2Quorum, voters);
  return Math.max(majority, accepting, voters - accepting + 1);
}

/**
 * Throws unless enough voters will have started at least once after the change. Adding a second voter to a single
 * started one, and removing a member that never started, are always allowed. A promoted learner has caught up, so it
 * counts as started.
 */
function requireStarted(
  members: readonly Member[],
  voterDelta: 1 | -1,
  { changed, status }: { readonly changed: Member | null; readonly status: Status },
): void {
  const removed = voterDelta === -1 ? changed : null;
  const before = members.filter(({ isLearner }) => !isLearner);
  const promoted = voterDelta === 1 && changed !== null ? 1 : 0;
  const started = promoted + before.filter((member) => member.name !== "" && member !== removed).length;
  const after = before.length + voterDelta;
  if (voterDelta === 1 && before.length === 1 && started === 1) return;
  if (voterDelta === -1 && removed !== null && removed.name === "") return;
  if (started < requiredVoters(after, status)) throw etcdErrors.notEnoughStartedMembers();
}

/**
 * Returns true if the voter is responding and counts towards quorums. A voter that may have lost acknowledged data does
 * not count.
 */
function isHealthy(id: MemberId, status: Status): boolean {
  if (id === status.id) return true;
  const peer = status.peers.get(id);
  return peer !== undefined && peer.active && !peer.untrusted;
}

/** Throws unless all current voters are healthy, because a new voter counts as down until it starts. */
function requireHealthy(status: Status): void {
  if (!status.membership.voters.every((id) => isHealthy(id, status))) throw etcdErrors.unhealthy();
}

/**
 * Throws unless enough of the remaining voters are healthy to make progress. Without them, the cluster could not even
 * commit a change that undoes the removal.
 */
function requireReachableWithout(removed: MemberId, status: Status): void {
  const remaining = status.membership.voters.filter((id) => id !== removed);
  if (remaining.length === 0) throw etcdErrors.notEnoughStartedMembers();
  const healthy = remaining.filter((id) => isHealthy(id, status)).length;
  if (healthy < requiredVoters(remaining.length, status)) throw etcdErrors.unhealthy();
}

/**
 * Returns the ID for a new member. The same peer URLs yield the same ID until a member with that ID is removed. A new
 * member may persist its ID before the entry that adds it is lost in a leader failure, so a repeated addition must
 * assign the same ID.
 */
function deriveMemberId(peerUrls: readonly string[], members: MemberRegistry): MemberId {
  const urls = [...peerUrls].sort().join();
  for (let seed = 0; ; seed += 2) {
    const id = (BigInt(murmur3(urls, seed)) << 32n) | BigInt(murmur3(urls, seed + 1));
    if (id !== 0n && members.get(id) === null && !members.wasRemoved(id)) return id;
  }
}
