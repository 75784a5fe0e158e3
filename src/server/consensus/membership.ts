/**
 * The membership (configuration) of a cluster and its quorum rules, including joint consensus (Raft thesis §4.3).
 * Shared by all engines.
 *
 * A joint membership has two voter sets, and a decision needs a majority of each. An empty set always agrees, so
 * callers need no special case for a membership that is not joint.
 */
import type { MemberId } from "../../environment.ts";
import { ByteReader, ByteWriter, DecodeError } from "./bytes.ts";

export interface Membership {
  /** The voters, or, in a joint membership, the incoming ones. Sorted, without duplicates. */
  readonly voters: readonly MemberId[];
  /** The outgoing voters of a joint membership; empty otherwise. */
  readonly outgoing: readonly MemberId[];
  /** Members that receive the log but do not vote. */
  readonly learners: readonly MemberId[];
  /** Members that vote only in `outgoing`, and become learners when the joint membership is left. */
  readonly learnersNext: readonly MemberId[];
}

export type MemberRole = "voter" | "learner";

/**
 * A requested change, per member. If more than one voter changes, an engine that uses joint consensus passes through a
 * joint membership. Paxos makes every change in one step. Assigning a member its current role has no effect.
 */
export interface MembershipChange {
  readonly set: readonly { readonly id: MemberId; readonly role: MemberRole }[];
  readonly remove: readonly MemberId[];
}

export const emptyMembership: Membership = { voters: [], outgoing: [], learners: [], learnersNext: [] };

/** Maximum length of each list in a membership. It protects decoders and is far above any practical cluster size. */
export const maxMembers = 1024;

/** Orders member ids, for the sorted lists of a membership. */
export const compareIds = (a: MemberId, b: MemberId): number => (a < b ? -1 : a > b ? 1 : 0);

/** Creates a non-joint membership from IDs in any order. Throws a RangeError if `validateMembership` rejects it. */
export function createMembership(voters: Iterable<MemberId>, learners: Iterable<MemberId> = []): Membership {
  const membership = {
    voters: [...voters].sort(compareIds),
    outgoing: [],
    learners: [...learners].sort(compareIds),
    learnersNext: [],
  };
  const problem = validateMembership(membership);
  if (problem !== null) throw new RangeError(problem);
  return membership;
}

/** Whether the membership has two voter sets. */
export function isJoint(membership: Membership): boolean {
  return membership.outgoing.length > 0;
}

/** Whether the member votes, in either set. */
export function isVoter(membership: Membership, id: MemberId): boolean {
  return membership.voters.includes(id) || membership.outgoing.includes(id);
}

/** Whether the member is a voter or a learner. */
export function isMember(membership: Membership, id: MemberId): boolean {
  return isVoter(membership, id) || membership.learners.includes(id);
}

/** Returns the sorted IDs of all members that receive the log: the voters of both sets and the learners. */
export function allMembers(membership: Membership): MemberId[] {
  const ids = new Set([...membership.voters, ...membership.outgoing, ...membership.learners]);
  return [...ids].sort(compareIds);
}

/** Voters of both sets, sorted. */
export function allVoters(membership: Membership): MemberId[] {
  return [...new Set([...membership.voters, ...membership.outgoing])].sort(compareIds);
}

export function sameMembership(a: Membership, b: Membership): boolean {
  return (
    sameIds(a.voters, b.voters) &&
    sameIds(a.outgoing, b.outgoing) &&
    sameIds(a.learners, b.learners) &&
    sameIds(a.learnersNext, b.learnersNext)
  );
}

function sameIds(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}

/** The smallest number of members that is more than half of `size`. */
export function majority(size: number): number {
  return Math.floor(size / 2) + 1;
}

function majorityAgrees(ids: readonly MemberId[], agrees: (id: MemberId) => boolean): boolean {
  if (ids.length === 0) return true;
  let count = 0;
  for (const id of ids) if (agrees(id)) count++;
  return count >= majority(ids.length);
}

/** Whether the members that agree are a majority of each set of voters. */
export function hasQuorum(membership: Membership, agrees: (id: MemberId) => boolean): boolean {
  return majorityAgrees(membership.voters, agrees) && majorityAgrees(membership.outgoing, agrees);
}

/**
 * Tallies an election. It is "lost" once a quorum is impossible. `vote` returns null for a voter that has not
 * responded.
 */
export function voteOutcome(
  membership: Membership,
  vote: (id: MemberId) => boolean | null,
): "won" | "lost" | "pending" {
  if (hasQuorum(membership, (id) => vote(id) === true)) return "won";
  return hasQuorum(membership, (id) => vote(id) !== false) ? "pending" : "lost";
}

/**
 * Returns the highest value that a quorum has reached, given each voter's value `reached(id)`, or Infinity for an empty
 * membership. The values are sorted on every call, because a cached order can commit an entry without a quorum
 * (openraft#1802).
 */
export function quorumValue(membership: Membership, reached: (id: MemberId) => number): number {
  return Math.min(majorityValue(membership.voters, reached), majorityValue(membership.outgoing, reached));
}

function majorityValue(ids: readonly MemberId[], reached: (id: MemberId) => number): number {
  if (ids.length === 0) return Number.POSITIVE_INFINITY;
  const values: number[] = [];
  for (const id of ids) {
    // Insertion sort, descending: memberships have a handful of voters.
    const value = reached(id);
    let position = values.length;
    values.push(value);
    while (position > 0 && (values[position - 1] as number) < value) {
      values[position] = values[position - 1] as number;
      position--;
    }
    values[position] = value;
  }
  return values[majority(ids.length) - 1] as number;
}

/** Returns the reason why a membership is invalid, or null if it is valid. The empty membership is invalid. */
export function validateMembership(membership: Membership): string | null {
  const { voters, outgoing, learners, learnersNext } = membership;
  if (voters.length === 0) return "no voter would be left: name at least one member as voter";
  for (const ids of [voters, outgoing, learners, learnersNext]) {
    if (ids.length > maxMembers) return `${ids.length} members in one list: the limit is ${maxMembers}`;
    for (const [i, id] of ids.entries()) {
      if (id <= 0n || id >= 1n << 64n) return `member id ${id} must be from 1 to 2^64-1`;
      const previous = ids[i - 1];
      if (previous !== undefined && previous >= id) return `member ${id} is listed twice, or the list is not sorted`;
    }
  }
  for (const id of learners) {
    if (voters.includes(id) || outgoing.includes(id)) return `member ${id} is both a voter and a learner`;
  }
  for (const id of learnersNext) {
    if (!outgoing.includes(id) || voters.includes(id)) {
      return `member ${id} cannot become a learner after the joint membership: it must be a voter of the outgoing set only`;
    }
  }
  return null;
}

/** Formats a membership for logging, with IDs in hexadecimal: `voters 1,2,3 outgoing 4 learners 5`. */
export function describeMembership(membership: Membership): string {
  const formatList = (name: string, ids: readonly MemberId[]): string =>
    ids.length === 0 ? "" : ` ${name} ${ids.map((id) => id.toString(16)).join(",")}`;
  if (membership.voters.length === 0) return "no members";
  return `voters ${membership.voters.map((id) => id.toString(16)).join(",")}${formatList("outgoing", membership.outgoing)}${formatList(
    "learners",
    membership.learners,
  )}${formatList("then learners", membership.learnersNext)}`;
}

/*
 * Encoding, used in the log, in snapshots and on the wire (little endian):
 *
 *     membership = version u8 (1) | 4 x count u16 | ids u64, list after list: voters, outgoing, learners, learnersNext
 *     entry data = length of membership u32 | membership | context, to the end
 */
const FORMAT_VERSION = 1;

/** The payload of a membership entry: the new membership, and data about it for the state machine. */
export interface MembershipEntry {
  readonly membership: Membership;
  /** Opaque to the engine: names and addresses. Empty in the entry that leaves a joint membership. */
  readonly context: Uint8Array;
}

function listsOf(membership: Membership): (readonly bigint[])[] {
  return [membership.voters, membership.outgoing, membership.learners, membership.learnersNext];
}

/** Returns the size in bytes: 9 for the version and the four counts, plus 8 per ID. */
function encodedSize(membership: Membership): number {
  return 9 + 8 * listsOf(membership).reduce((sum, ids) => sum + ids.length, 0);
}

function writeMembership(writer: ByteWriter, membership: Membership): void {
  const lists = listsOf(membership);
  writer.u8(FORMAT_VERSION);
  for (const ids of lists) writer.u16(ids.length);
  for (const ids of lists) for (const id of ids) writer.memberId(id);
}

export function encodeMembership(membership: Membership): Uint8Array {
  const writer = new ByteWriter(encodedSize(membership));
  writeMembership(writer, membership);
  return writer.finish();
}

/**
 * @throws DecodeError if the bytes are malformed or the membership is invalid. The empty membership of a member that
 * has not joined yet is allowed.
 */
export function decodeMembership(bytes: Uint8Array): Membership {
  const reader = new ByteReader(bytes);
  const actualVersion = reader.u8();
  if (actualVersion !== FORMAT_VERSION)
    throw new DecodeError(`membership version ${actualVersion} is not supported, expected ${FORMAT_VERSION}`);
  const counts = [reader.u16(), reader.u16(), reader.u16(), reader.u16()];
  const lists = counts.map((count) => {
    if (count > maxMembers) throw new DecodeError(`${count} members in one list, the limit is ${maxMembers}`);
    return Array.from({ length: count }, () => reader.memberId());
  });
  reader.end();
  const [voters = [], outgoing = [], learners = [], learnersNext = []] = lists;
  if (lists.every((ids) => ids.length === 0)) return emptyMembership;
  const membership = { voters, outgoing, learners, learnersNext };
  const problem = validateMembership(membership);
  if (problem !== null) throw new DecodeError(problem);
  return membership;
}

/** Encodes the data of an entry of kind `membership`. */
export function encodeMembershipEntry(entry: MembershipEntry): Uint8Array {
  const size = encodedSize(entry.membership);
  const writer = new ByteWriter(4 + size + entry.context.length);
  writer.u32(size);
  writeMembership(writer, entry.membership);
  writer.raw(entry.context);
  return writer.finish();
}

/**
 * Decodes the data of an entry of kind `membership`. The returned `context` is a view of `data`.
 * @throws DecodeError if the data is malformed or the membership is empty.
 */
export function decodeMembershipEntry(data: Uint8Array): MembershipEntry {
  const reader = new ByteReader(data);
  const membership = decodeMembership(reader.raw(reader.u32()));
  if (membership.voters.length === 0) throw new DecodeError("a membership entry has no voters");
  return { membership, context: reader.raw(reader.remaining) };
}
