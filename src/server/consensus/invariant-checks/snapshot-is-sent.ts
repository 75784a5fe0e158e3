/**
 * A leader keeps a peer in the snapshot state only while a requested snapshot transfer has not been reported as
 * finished. A peer in that state receives no entries, so it would otherwise never catch up.
 */
import type { MemberId } from "../../../environment.ts";
import type { Effects, Input } from "../engine.ts";
import type { ObservedMember } from "./observed-member.ts";
import { type Property, violated } from "./property.ts";

export class SnapshotIsSent implements Property {
  readonly name = "a pending snapshot is in flight";
  readonly source = "Effects.sendSnapshot; etcd-io/raft ReportSnapshot; databendlabs/openraft#1828";
  /** Number of requested transfers whose outcome has not been reported, by peer. */
  readonly #inflight = new Map<ObservedMember, Map<MemberId, number>>();
  /** Peers whose transfer outcome was reported since the effects were last drained. */
  readonly #reported = new Map<ObservedMember, MemberId[]>();

  started(member: ObservedMember): void {
    this.#inflight.set(member, new Map());
    this.#reported.set(member, []);
  }

  stepped(member: ObservedMember, input: Input): void {
    if (input.type !== "snapshotSent") return;
    const inflight = this.#inflight.get(member);
    inflight?.set(input.to, Math.max(0, (inflight.get(input.to) ?? 0) - 1));
    this.#reported.get(member)?.push(input.to);
  }

  drained(member: ObservedMember, { sendSnapshot }: Effects): void {
    const inflight = this.#inflight.get(member);
    const reported = this.#reported.get(member);
    if (inflight === undefined || reported === undefined) return;
    for (const { to } of sendSnapshot) inflight.set(to, (inflight.get(to) ?? 0) + 1);
    if (reported.length === 0) return;
    for (const to of reported.splice(0)) {
      if (inflight.get(to) !== 0 || member.engine.status.peers.get(to)?.state !== "snapshot") continue;
      violated(this, member, `keeps member ${to.toString(16)} in the snapshot state, but no snapshot is in flight`, {
        to,
      });
    }
  }
}
