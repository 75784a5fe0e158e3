/**
 * A follower's reads, for which it asks its leader: one question for all reads of a turn, by a token.
 *
 * A token is unlike any of an earlier life, whose answers may still be on their way (etcd-io/etcd#20418), and is reused
 * only long after its deadline. A question or an answer that gets lost is noticed by the deadline.
 */

/** The most reads of the owner that may wait to be asked for. */
export const maxForwardedReads = 65536;

/** Tokens are below 2^53: 32 bits of incarnation, the rest counts. */
const tokensPerIncarnation = 2 ** 20;

interface PendingRequest {
  readonly ids: readonly number[];
  /** In ms, on the engine's clock. */
  readonly deadline: number;
}

export class ForwardedReads {
  readonly #incarnation: number;
  /** Asked for, by token, in the order of deadlines. */
  readonly #inflight: Map<number, PendingRequest> = new Map();
  #unsent: number[] = [];
  #tokens = 0;

  /** @param incarnation names this life of the member: 32 bits, not 0. */
  constructor(incarnation: number) {
    this.#incarnation = incarnation;
  }

  /** A read of this turn. False: too many wait. */
  add(id: number): boolean {
    if (this.#unsent.length >= maxForwardedReads) return false;
    this.#unsent.push(id);
    return true;
  }

  get hasUnsent(): boolean {
    return this.#unsent.length > 0;
  }

  /** The token to ask the leader with, for all reads of this turn. */
  startRequest(deadline: number): number {
    const token = this.#nextToken();
    this.#inflight.set(token, { ids: this.#unsent, deadline });
    this.#unsent = [];
    return token;
  }

  #nextToken(): number {
    this.#tokens = (this.#tokens + 1) % tokensPerIncarnation;
    return this.#incarnation * tokensPerIncarnation + this.#tokens;
  }

  /** The reads that an answer is for; null: it is none of this life's, or came too late. */
  take(token: number): readonly number[] | null {
    const request = this.#inflight.get(token);
    if (request === undefined) return null;
    this.#inflight.delete(token);
    return request.ids;
  }

  /** The reads whose answer is overdue. */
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

  /** All of them: the leader they were meant for is no leader any more. */
  takeAll(): readonly number[] {
    if (this.#inflight.size === 0 && this.#unsent.length === 0) return [];
    const all = [...this.#inflight.values()].flatMap((request) => request.ids);
    all.push(...this.#unsent);
    this.#inflight.clear();
    this.#unsent = [];
    return all;
  }
}
