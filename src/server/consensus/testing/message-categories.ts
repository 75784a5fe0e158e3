/**
 * Groups equivalent message types of Raft, Paxos and Zab by purpose, so that a fault schedule can delay or drop one
 * category with any engine. A type may be in several categories or in none.
 */

const categories = {
  /** A request to be elected leader. */
  candidacy: ["vote", "preVote", "prepare", "leaderInfo"],
  /** The leader's request that the receiver take over leadership. */
  transfer: ["timeoutNow"],
  /** A heartbeat response, which leases and reads depend on. */
  heartbeatResponse: ["heartbeatResponse", "pong"],
  /** A response to replicated entries, whether it accepts or rejects them. */
  acknowledgement: ["appendResponse", "accepted", "ack"],
  /** Replication and heartbeats from a leader, and the `leaderInfo` of a prospective Zab leader. */
  leadership: ["append", "heartbeat", "accept", "propose", "ping", "leaderInfo"],
} as const;

/** Returns true if the protocol-specific message `type` belongs to `category`. */
export function isInCategory(category: keyof typeof categories, type: string): boolean {
  return (categories[category] as readonly string[]).includes(type);
}
