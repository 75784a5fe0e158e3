/** The parts that messages play, whatever each protocol calls them: for schedules that hold up or drop one kind. */

const categories = {
  /** Asks to become leader. */
  candidacy: ["vote", "preVote", "prepare", "survey", "leaderInfo"],
  /** The leader's wish that the receiver take over. */
  handOver: ["timeoutNow", "handOver"],
  /** Answers a heartbeat: what leases and reads rest on. */
  heartbeatResponse: ["heartbeatResponse", "pong"],
  acknowledgement: ["appendResponse", "accepted", "ack"],
  /** Shows that there is a leader. */
  leadership: ["append", "heartbeat", "accept", "propose", "ping", "leaderInfo"],
} as const;

/** Whether a message of this type, as its protocol calls it, plays this part. */
export function isInCategory(category: keyof typeof categories, type: string): boolean {
  return (categories[category] as readonly string[]).includes(type);
}
