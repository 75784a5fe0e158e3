/**
 * Derives, from the responses on one connection, the time from which the session's timeout certainly counts.
 *
 * Only the leader expires sessions. A handshake reaches it directly, but a follower reports its clients' requests just
 * twice per tick. A request therefore counts only once a later one has passed through the leader after that report.
 * The leader may also have been deposed. Its successor restarts every timeout, so a committed write bounds that case.
 */
export class RenewalProof {
  /** When the latest committed write was sent. */
  committedAt: number = Number.NEGATIVE_INFINITY;
  readonly #reportDelayMs: number;
  readonly #unreported: { readonly sentAt: number; readonly reportedAt: number }[] = [];
  #knownToLeaderAt: number;

  /** @param reportDelayMs the longest time until a follower reports a request */
  constructor(handshakeSentAt: number, reportDelayMs: number) {
    this.#knownToLeaderAt = handshakeSentAt;
    this.#reportDelayMs = reportDelayMs;
  }

  /** Records the response to a request that passed through the leader. Returns when the timeout last restarted. */
  record(sentAt: number, respondedAt: number, kind: "sync" | "write"): number {
    if (kind === "write") this.committedAt = sentAt;
    while (this.#unreported[0] !== undefined && this.#unreported[0].reportedAt <= sentAt) {
      this.#knownToLeaderAt = this.#unreported[0].sentAt;
      this.#unreported.shift();
    }
    this.#unreported.push({ sentAt, reportedAt: respondedAt + this.#reportDelayMs });
    return Math.min(this.#knownToLeaderAt, this.committedAt);
  }
}
