/**
 * Changes of the cluster's members, on the leader: checked against the state of the cluster, proposed as one entry, and
 * answered when that entry is applied. The engine takes one at a time.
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

/** As in etcd. */
const DEFAULT_MAX_LEARNERS = 1;
/** A learner may be promoted when it has at least this part of the leader's log. */
const PROMOTION_READY_FRACTION = 0.9;

export interface MembershipPorts {
  readonly status: () => Status;
  readonly members: () => MemberRegistry;
  /** Refuse changes that would leave the cluster without a working majority. */
  readonly strict: boolean;
  readonly maxLearners?: number | undefined;
  /** `plan` is called when the change's turn has come. `done`: it is applied, or refused, or its fate is unknown. */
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
      // An addition may be certain before it is applied.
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
        // It is committed only when the new one has it, which is started when the operator has heard that it was added.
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

/** How many of so many voters must be there for the group to get on: to elect a leader, and to commit. */
function requiredVoters(voters: number, { phase2Quorum }: Status): number {
  const majority = Math.floor(voters / 2) + 1;
  if (phase2Quorum === undefined) return majority;
  const accepting = Math.min(phase2Quorum, voters);
  return Math.max(majority, accepting, voters - accepting + 1);
}

/**
 * After the change, the voters that have ever started must still be enough. A first second member is free; a learner that
 * is promoted has caught up, so it has started.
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

/** Whether the voter answers, and counts in quorums: one that may have lost what it acknowledged does not. */
function isHealthy(id: MemberId, status: Status): boolean {
  if (id === status.id) return true;
  const peer = status.peers.get(id);
  return peer !== undefined && peer.active && !peer.untrusted;
}

/** A new voter that has not started counts as down: all others should be there. */
function requireHealthy(status: Status): void {
  if (!status.membership.voters.every((id) => isHealthy(id, status))) throw etcdErrors.unhealthy();
}

/** Of those that stay so many must answer that they get on: without them, not even the removal could be made good. */
function requireReachableWithout(removed: MemberId, status: Status): void {
  const remaining = status.membership.voters.filter((id) => id !== removed);
  if (remaining.length === 0) throw etcdErrors.notEnoughStartedMembers();
  const healthy = remaining.filter((id) => isHealthy(id, status)).length;
  if (healthy < requiredVoters(remaining.length, status)) throw etcdErrors.unhealthy();
}

/**
 * The id of a member that is added: the same for the same addresses, until a member that had it was removed. A new member
 * may hear of its addition, and write down who it is, before the addition is lost with its leader; the next one must
 * not make it somebody else.
 */
function deriveMemberId(peerUrls: readonly string[], members: MemberRegistry): MemberId {
  const urls = [...peerUrls].sort().join();
  for (let seed = 0; ; seed += 2) {
    const id = (BigInt(murmur3(urls, seed)) << 32n) | BigInt(murmur3(urls, seed + 1));
    if (id !== 0n && members.get(id) === null && !members.wasRemoved(id)) return id;
  }
}
