/**
 * The follower's side of a session: tracks the leader's stream of proposals and detects gaps.
 *
 * Zab assumes reliable FIFO channels. This transport may drop, duplicate and reorder messages, so each message of a
 * session has a sequence number. A gap causes a new session that starts from the follower's log, but no election.
 */

export interface Stream {
  readonly session: number;
  /** The sequence number of the next expected message. */
  nextCounter: number;
  /** The log matches the leader's up to this index. */
  match: number;
  /**
   * True if a message is missing or does not fit the log, or a snapshot has replaced the log. The rest of the session
   * is then ignored.
   */
  broken: boolean;
}

/** How an incoming message relates to the stream. */
export type Arrival = "first" | "next" | "duplicate" | "gap" | "outdated";

/**
 * Classifies a message by its session and sequence number. `stream` is null if no session has started in this
 * incarnation and epoch.
 */
export function classifyArrival(stream: Stream | null, session: number, counter: number): Arrival {
  if (stream === null || session > stream.session) return counter === 0 ? "first" : "gap";
  if (session < stream.session) return "outdated";
  if (counter < stream.nextCounter) return "duplicate";
  if (stream.broken) return "outdated";
  return counter === stream.nextCounter ? "next" : "gap";
}
