/**
 * The interface of a checked property. `Properties` (properties.ts) maintains the shared bookkeeping and calls the
 * hooks that each property implements. A property throws `SafetyViolation` if it does not hold.
 */
import type { MemberId } from "../../../environment.ts";
import type { Effects, EngineStart, Input, Outbound } from "../engine.ts";
import type { InspectedMessage } from "../inspect.ts";
import type { CommittedLog } from "./committed-log.ts";
import type { ObservedMember } from "./observed-member.ts";
import { SafetyViolation } from "./violation.ts";

/** The bookkeeping for the whole cluster. */
export interface ObservedGroup {
  readonly members: ReadonlyMap<MemberId, ObservedMember>;
  readonly committed: CommittedLog;
  /** The highest epoch that ever had a leader. */
  readonly latestLeaderEpoch: number;
}

/** The inclusive range of indexes that a member committed in one step. */
export interface CommitAdvance {
  readonly from: number;
  readonly to: number;
  /** The first index in the range that no member had committed before. Greater than `to` if there is none. */
  readonly firstNewIndex: number;
}

export interface Property {
  readonly name: string;
  /** The origin of the property: a figure or section of a paper, a TLA+ invariant, or a bug report. */
  readonly source: string;
  /** Called on a start before the bookkeeping is updated, so `member` still describes what the disk should hold. */
  starting?(member: ObservedMember, start: EngineStart): void;
  /** Called on a start after the bookkeeping is updated. */
  started?(member: ObservedMember, start: EngineStart): void;
  /**
   * Called after each input, and after `advanced` if the input triggered that hook. `member.before` and `member.status`
   * hold the status before and after the input.
   */
  stepped?(member: ObservedMember, input: Input): void;
  /**
   * Called when the commit index advances, before the entries are added to `ObservedGroup.committed`. Not called if the
   * index advances because a snapshot is installed.
   */
  advanced?(member: ObservedMember, advance: CommitAdvance): void;
  /** Called when the engine's effects are drained, before the bookkeeping is updated. */
  drained?(member: ObservedMember, effects: Effects): void;
  /** Called with a decoded message when it is sent, and again when it is received, unless the test forged it. */
  messageSeen?(sender: ObservedMember, to: MemberId, message: InspectedMessage): void;
  /** Called when a member passes a message to its transport. */
  sent?(sender: ObservedMember, message: Pick<Outbound, "to" | "pieces">): void;
  /** Called when the state machine has applied everything up to an index. */
  applied?(member: ObservedMember, index: number, fingerprint: number | string): void;
}

/** Throws a `SafetyViolation` for the property, with the member's current state added to `facts`. */
export function violated(
  property: Property,
  member: ObservedMember,
  description: string,
  facts: Readonly<Record<string, unknown>> = {},
): never {
  throw new SafetyViolation(property.name, `member ${member.id.toString(16)} ${description}`, {
    member: member.id,
    incarnation: member.incarnation,
    role: member.status.role,
    epoch: member.status.epoch,
    commit: member.status.commit,
    ...facts,
  });
}
