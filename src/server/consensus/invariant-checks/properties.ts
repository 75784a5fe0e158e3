/**
 * Checks the safety properties of a cluster of engines, and some time limits, by observing the engines. Maintains the
 * shared bookkeeping and calls every property.
 *
 * One instance observes one cluster from its bootstrap, across all restarts. Wrap the engine kind with
 * `withObserver(kind, properties)`, and report the events that engines cannot see (`sent`, `applied`,
 * `recordDataLoss`). A violated property throws `SafetyViolation` from the call that detected it. The error is also
 * stored in `violation`, because an engine's owner catches exceptions. Checking stops after the first violation.
 *
 * Property names follow the Raft paper and the TLA+ specifications. This class decodes protocol data only through
 * `EngineInspector`. The shared bookkeeping stores a few numbers per committed entry, not its data.
 */
import type { MemberId } from "../../../environment.ts";
import type { Effects, Engine, EngineOptions, EngineStart, Input, Outbound, Status } from "../engine.ts";
import type { EngineKind } from "../engines.ts";
import type { EngineInspector } from "../inspect.ts";
import type { EngineObserver } from "../observed-engine.ts";
import { propertiesOf } from "./by-engine.ts";
import { CommitRule, type DiskProbe } from "./commit-rule.ts";
import { CommittedLog } from "./committed-log.ts";
import { ObservedMember } from "./observed-member.ts";
import type { ObservedGroup, Property } from "./property.ts";
import { SafetyViolation } from "./violation.ts";

export class Properties implements EngineObserver, ObservedGroup {
  readonly members: Map<MemberId, ObservedMember> = new Map();
  readonly committed: CommittedLog = new CommittedLog();
  latestLeaderEpoch = 0;
  /** All properties that are checked. */
  readonly all: readonly Property[];
  /** The first violation, or null. */
  violation: SafetyViolation | null = null;
  readonly #inspector: EngineInspector;
  readonly #commitRule: CommitRule | null;
  readonly #forged = new WeakSet<Uint8Array>();
  #cachedMember: ObservedMember | null = null;
  readonly #byHook: { readonly [hook in Hook]: readonly Property[] };

  /** @param kind the protocol, which selects the properties and decodes messages and hard states. */
  constructor(kind: Pick<EngineKind, "name" | "inspector">) {
    this.#inspector = kind.inspector;
    this.all = propertiesOf(kind.name, this, kind.inspector);
    this.#commitRule = this.all.find((property) => property instanceof CommitRule) ?? null;
    const withHook = (hook: Hook): Property[] => this.all.filter((property) => property[hook] !== undefined);
    this.#byHook = {
      starting: withHook("starting"),
      started: withHook("started"),
      stepped: withHook("stepped"),
      advanced: withHook("advanced"),
      drained: withHook("drained"),
      messageSeen: withHook("messageSeen"),
      sent: withHook("sent"),
      applied: withHook("applied"),
    };
  }

  /**
   * Lets the commit rule check the actual disk contents as well as the reported ones. Set it to null while disks can
   * lose synced data, because a quorum that held an entry when it was counted may have lost it since.
   */
  set diskProbe(probe: DiskProbe | null) {
    if (this.#commitRule !== null) this.#commitRule.diskProbe = probe;
  }

  started(id: MemberId, incarnation: number, start: EngineStart, engine: Engine, options: EngineOptions): void {
    if (this.violation !== null) return;
    try {
      const member = this.members.get(id) ?? new ObservedMember(id, this.#inspector);
      this.members.set(id, member);
      for (const property of this.#byHook.starting) property.starting?.(member, start);
      member.start(incarnation, start, engine, options);
      if (this.committed.lastIndex === 0) this.#bootstrap(member, start);
      for (const property of this.#byHook.started) property.started?.(member, start);
    } catch (error) {
      this.#recordAndRethrow(error);
    }
  }

  stepped(id: MemberId, incarnation: number, input: Input, now: number): void {
    if (this.violation !== null) return;
    try {
      const member = this.#currentIncarnation(id, incarnation);
      if (input.type === "message") this.#checkReceived(id, input.from, input.bytes);
      member.step(input, now);
      if (member.status.role === "leader" && member.status.epoch > this.latestLeaderEpoch) {
        this.latestLeaderEpoch = member.status.epoch;
      }
      if (member.status.commit > member.before.commit) this.#onCommitAdvanced(member);
      for (const property of this.#byHook.stepped) property.stepped?.(member, input);
    } catch (error) {
      this.#recordAndRethrow(error);
    }
  }

  drained(id: MemberId, incarnation: number, effects: Effects, _status: Status): void {
    if (this.violation !== null) return;
    try {
      const member = this.#currentIncarnation(id, incarnation);
      for (const property of this.#byHook.drained) property.drained?.(member, effects);
      member.drain(effects);
    } catch (error) {
      this.#recordAndRethrow(error);
    }
  }

  /**
   * Reports that a member passed a message to its transport. `pieces` must be the engine's original array, which
   * identifies the write that it waits for. A message's content is also checked on arrival, so a simulation that cannot
   * call this misses only the check of `requiredWrite`, and violations whose write completes during transit.
   */
  sent(id: MemberId, message: Pick<Outbound, "to" | "pieces">): void {
    if (this.violation !== null) return;
    try {
      const sender = this.#lookup(id);
      const [head] = message.pieces;
      if (sender === undefined || head === undefined) return;
      for (const property of this.#byHook.sent) property.sent?.(sender, message);
      this.#checkMessage(sender, message.to, head);
    } catch (error) {
      this.#recordAndRethrow(error);
    }
  }

  /**
   * Reports that a state machine has applied everything up to `index`, or restored a snapshot at that index. Equal
   * states must have equal fingerprints.
   */
  applied(id: MemberId, index: number, fingerprint: number | string): void {
    if (this.violation !== null) return;
    try {
      const member = this.#lookup(id);
      if (member === undefined) return;
      for (const property of this.#byHook.applied) property.applied?.(member, index, fingerprint);
    } catch (error) {
      this.#recordAndRethrow(error);
    }
  }

  /**
   * Reports that a fault destroyed durable data on a member's disk, so its next start may recover less. Its earlier
   * messages still count, and all properties must continue to hold.
   * @param detectable whether recovery can detect the loss from the remaining data.
   */
  recordDataLoss(id: MemberId, detectable = false): void {
    const member = this.members.get(id);
    if (member !== undefined) member.loss = detectable && member.loss !== "hidden" ? "detectable" : "hidden";
  }

  /** Marks a message as forged by the test, so that its claims are not attributed to its apparent sender. */
  markForged(bytes: Uint8Array): void {
    this.#forged.add(bytes);
  }

  /** Records a violation and rethrows. Checking then stops, because later violations would only be consequences. */
  #recordAndRethrow(error: unknown): never {
    if (error instanceof SafetyViolation) this.violation = error;
    throw error;
  }

  /** Looks up a member. Caches the last result, because this runs on every step and a map lookup by bigint is slow. */
  #lookup(id: MemberId): ObservedMember | undefined {
    const cached = this.#cachedMember;
    if (cached !== null && cached.id === id) return cached;
    const member = this.members.get(id);
    if (member !== undefined) this.#cachedMember = member;
    return member;
  }

  #currentIncarnation(id: MemberId, incarnation: number): ObservedMember {
    const member = this.#lookup(id);
    if (member === undefined || member.incarnation !== incarnation) {
      throw new Error(
        `incarnation ${incarnation} of member ${id.toString(16)} is running after incarnation ${member?.incarnation ?? 0} started`,
      );
    }
    return member;
  }

  /** Handles the cluster's first start. Everything that the initial disk marks as committed counts as committed. */
  #bootstrap(member: ObservedMember, { snapshot }: EngineStart): void {
    if (snapshot !== null) this.committed.bootstrap(snapshot);
    this.#recordCommitted(member, member.status.commit);
  }

  #onCommitAdvanced(member: ObservedMember): void {
    const { before, status } = member;
    // An index committed by installing a snapshot is not in the log. `SnapshotSafety` checks it instead.
    const to = status.commit < status.firstIndex ? 0 : status.commit;
    if (to === 0) return;
    const advance = {
      from: before.commit + 1,
      to,
      firstNewIndex: Math.max(before.commit, this.committed.lastIndex) + 1,
    };
    for (const property of this.#byHook.advanced) property.advanced?.(member, advance);
    this.#recordCommitted(member, to);
  }

  #recordCommitted(member: ObservedMember, to: number): void {
    for (let index = this.committed.lastIndex + 1; index <= to; index++) {
      const entry = member.engine.entryAt(index);
      if (entry === null) throw new Error(`entry ${index} is committed but missing from the in-memory log`);
      this.committed.add(entry, member.before.epoch);
    }
  }

  #checkReceived(to: MemberId, from: MemberId, bytes: Uint8Array): void {
    const sender = this.members.get(from);
    if (sender !== undefined && !this.#forged.has(bytes)) this.#checkMessage(sender, to, bytes);
  }

  #checkMessage(sender: ObservedMember, to: MemberId, head: Uint8Array): void {
    const message = this.#inspector.message(head);
    if (message === null) return;
    for (const property of this.#byHook.messageSeen) property.messageSeen?.(sender, to, message);
  }
}

type Hook = Exclude<keyof Property, "name" | "source">;
