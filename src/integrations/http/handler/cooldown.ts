/**
 * Keeps a service that passes its probes but fails every task from using up the backlog's attempts.
 *
 * The first failure of a limit key, and any of a task without one, holds back all tasks. Further failures of that key say
 * nothing new about the service, so they hold back only the failing keys. Each of those has its own backoff, which counts
 * from the latest failure of any: together they get no more requests than one would, and the least suspect goes first.
 */
const MIN_COOLDOWN_MS = 250;
export const MAX_COOLDOWN_MS = 10_000;
const MAX_KEYS = 1_000;

export interface Hold {
  readonly problem: string;
  readonly ms: number;
  readonly isOnlyForKey: boolean;
}

interface Backoff {
  readonly ms: number;
  readonly until: number;
}

const NONE: Backoff = { ms: 0, until: 0 };

export class Cooldown {
  /** The keys whose latest request has failed. */
  readonly #failingKeys = new Set<string>();
  /** Since the last success. Null stands for all tasks. */
  readonly #backoffs = new Map<string | null, Backoff>();
  #latest = { problem: "", at: 0 };

  /** Returns null if a task with this limit key may be sent. */
  holdOf(key: string | null): Hold | null {
    const [now, { problem, at }] = [performance.now(), this.#latest];
    const forAllMs = this.#backoffOf(null).until - now;
    const ms = Math.ceil(Math.max(forAllMs, key === null ? 0 : at + this.#backoffOf(key).ms - now));
    return ms > 0 ? { problem, ms, isOnlyForKey: forAllMs <= 0 } : null;
  }

  /** Returns the duration of the cooldown. */
  onFailure(key: string | null, problem: string, requestedMs: number): number {
    const now = performance.now();
    const subject = key !== null && this.#failingKeys.has(key) ? key : null;
    const last = this.#backoffOf(subject);
    // Requests that fail together count once.
    const backoffMs = now < last.until ? last.ms : 2 * last.ms;
    const ms = Math.min(Math.max(backoffMs, requestedMs, MIN_COOLDOWN_MS), MAX_COOLDOWN_MS);
    for (const each of [subject, key]) this.#backoffs.set(each, { ms, until: now + ms });
    this.#latest = { problem, at: now };
    if (key !== null && this.#failingKeys.add(key).size > MAX_KEYS) {
      const [oldest = key] = this.#failingKeys;
      this.#failingKeys.delete(oldest);
      this.#backoffs.delete(oldest);
    }
    return ms;
  }

  onSuccess(key: string | null): void {
    if (key !== null) this.#failingKeys.delete(key);
    this.#backoffs.clear();
  }

  #backoffOf(key: string | null): Backoff {
    return this.#backoffs.get(key) ?? NONE;
  }
}
