/** Formats the state of a simulated cluster for failure messages. */
import type { MemberId } from "../../../environment.ts";
import type { Notice } from "../engine.ts";
import type { SimMember } from "./sim-member.ts";
import type { SimNetwork } from "./sim-network.ts";

export interface ClusterView {
  readonly time: number;
  readonly committed: number;
  readonly network: SimNetwork;
  readonly members: ReadonlyMap<MemberId, SimMember>;
  readonly notices: readonly { readonly time: number; readonly member: MemberId; readonly notice: Notice }[];
}

export function describeCluster({ time, committed, network, members, notices }: ClusterView): string {
  const lines = [`time ${time.toFixed(1)}, committed ${committed}, cut links ${[...network.cutLinks].join(" ")}`];
  for (const member of members.values()) {
    const status = member.engine?.status;
    if (status === undefined) {
      lines.push(`${member.id}: down`);
      continue;
    }
    // `2:r7/9` is peer 2 in state `replicate`, with match index 7 and next index 9.
    const peers = [...status.peers]
      .map(([id, progress]) => `${id}:${progress.state[0]}${progress.match}/${progress.next}`)
      .join(" ");
    lines.push(
      `${member.id}: ${status.role} epoch ${status.epoch} leader ${status.leader} commit ${status.commit} ` +
        `log ${status.firstIndex}..${status.lastIndex} durable ${status.durableIndex} ` +
        `voters ${status.membership.voters.join(",")}` +
        `${status.membership.outgoing.length > 0 ? ` outgoing ${status.membership.outgoing.join(",")}` : ""} ` +
        `${status.untrusted ? "untrusted " : ""}${status.diskStalled ? "stalled " : ""}` +
        `${member.paused ? "paused " : ""}${peers}`,
    );
  }
  for (const notice of notices.slice(-15)) {
    lines.push(`  ${notice.time.toFixed(1)} ${notice.member}: ${notice.notice.message}`);
  }
  return lines.join("\n");
}
