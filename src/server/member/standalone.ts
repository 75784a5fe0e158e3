import type { MemberOptions } from "./member-options.ts";

/** Whether the member has no peers and cannot get any. If it listens for peers, other members may have joined. */
export function isStandalone(options: Pick<MemberOptions, "initialCluster" | "listenPeerUrls">): boolean {
  return options.initialCluster.length === 1 && options.listenPeerUrls.length === 0;
}
