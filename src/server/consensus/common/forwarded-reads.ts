/**
 * The reads that a follower forwards to its leader. All reads of one batch of steps share a request, identified by a
 * token.
 *
 * Tokens include the incarnation, because responses to requests from before a restart may still be in flight
 * (etcd-io/etcd#20418). A token is reused only long after its deadline. A lost request or response is detected by the
 * deadline.
 */

/** Maximum number of local reads that may wait to be forwarded. */
export const maxForwardedReads = 65536;

/** A token is a 32-bit incarnation followed by a 20-bit counter, so it stays below 2^53. */
const tokensPerIncarnation = 2 ** 20;

interface PendingRequest {
  readonly ids: readonly number[];
  /** When the request expires, in ms on the engine's clock. */
  readonly deadline: number;
}

export class ForwardedReads {
  readonly #incarnation: number;
  /** Requests that await a response, by token, in deadline order. */
  readonly #inflight: Map<number, PendingRequest> = new Map();
  #unsent: number[] = [];
  #tokenCounter = 0;

  /** @param incarnation a nonzero 32-bit number that identifies this run of the member. */
  constructor(incarnation: number) {
    this.#incarnation = incarnation;
  }

  /** Queues a read for the next request. Returns false if the queue is full. */
  add(id: number): boolean {
    if (this.#unsent.length >= maxForwardedReads) return false;
    this.#unsent.push(id);
    return true;
  }

  get hasUnsent(): boolean {
    return this.#unsent.length > 0;
  }

  /** Groups all queued reads into one request, and returns its token. */
  startRequest(deadline: number): number {
    const token = this.#nextToken();
    this.#inflight.set(token, { ids: this.#unsent, deadline });
    this.#unsent = [];
    return token;
  }

  #nextToken(): number {
    this.#tokenCounter = (this.#tokenCounter + 1) % tokensPerIncarnation;
    return this.#incarnation * tokensPerIncarnation + this.#tokenCounter;
  }

  /**
   * Removes a request and returns its read IDs. Returns null if no request with this token is pending, for example
   * because it expired or is from another incarnation.
   */
  take(token: number): readonly number[] | null {
    const request = this.#inflight.get(token);
    if (request === undefined) return null;
    this.#inflight.delete(token);
    return request.ids;
  }

  /** Removes and returns the reads whose deadline has passed. */
  takeExpired(now: number): readonly number[] {
    if (this.#inflight.size === 0) return [];
    const expired: number[] = [];
    for (const [token, { ids, deadline }] of this.#inflight) {
      if (deadline > now) break;
      this.#inflight.delete(token);
      expired.push(...ids);
    }
    return expired;
  }

  /** Removes and returns all reads, sent or not. Used when the leader changes. */
  takeAll(): readonly number[] {
    if (this.#inflight.size === 0 && this.#unsent.length === 0) return [];
    const all = [...this.#inflight.values()].flatMap((request) => request.ids);
    all.push(...this.#unsent);
    this.#inflight.clear();
    this.#unsent = [];
    return all;
  }
}
