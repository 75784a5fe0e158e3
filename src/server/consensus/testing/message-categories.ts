/**
 * Groups the message types of all protocols by purpose, so that a fault schedule can delay or drop one category with
 * any engine.
 */

const categories = {
  /** A request to be elected leader. */
  candidacy: ["vote", "preVote", "prepare", "leaderInfo"],
  /** The leader's request that the receiver take over leadership. */
  transfer: ["timeoutNow"],
  /** A heartbeat response, which leases and reads depend on. */
  heartbeatResponse: ["heartbeatResponse", "pong"],
  acknowledgement: ["appendResponse", "accepted", "ack"],
  /** A message that only a leader sends. */
  leadership: ["append", "heartbeat", "accept", "propose", "ping", "leaderInfo"],
} as const;

/** Returns true if the protocol-specific message `type` belongs to `category`. */
export function isInCategory(category: keyof typeof categories, type: string): boolean {
  return (categories[category] as readonly string[]).includes(type);
}
