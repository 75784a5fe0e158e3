/**
 * Decides whether a leader waits for more commands before it proposes, like PostgreSQL's `commit_delay`.
 *
 * A round of replication costs a sync on every member and several messages, however few commands it carries. Concurrent
 * writers get their responses together, but their next requests arrive one by one, and the first would start a round of
 * its own. The leader therefore waits until a share of the recent writers have sent a command. The rest keep the
 * pipeline busy meanwhile.
 *
 * Commands wait before they enter the log, so the commit rule is unaffected.
 */
import type { Clock, Scheduled } from "../../environment.ts";
import type { Status } from "../consensus/engine.ts";

export interface CommitDelayPolicy {
  /** The longest wait. */
  readonly maxMs: number;
  /** With fewer concurrent writers, no command waits. */
  readonly minWriters: number;
  /** The fraction of the writers whose commands end the wait. */
  readonly share: number;
}

export const defaultCommitDelay: CommitDelayPolicy = { maxMs: 2, minWriters: 6, share: 0.4 };

/** The commands that the leader has not proposed yet. */
export interface Backlog {
  commands: number;
  bytes: number;
}

/**
 * Whether the commands outweigh the fixed cost of a round, so that waiting for more would gain little. Large commands
 * are usually batches that a client has already collected, as queue and task workers do.
 */
export function isFullRound({ commands, bytes }: Backlog): boolean {
  return commands >= 32 || bytes >= 16 * 1024 || bytes > 1024 * commands;
}

/** No command waits while commits are faster than this, because the wait would dominate its latency. */
const MIN_COMMIT_MS = 1;
/** After this long without a round, the writers are assumed to have left. */
const IDLE_MS = 50;
/** The estimate of the writers shrinks by this factor after a wait in which too few of them arrived. */
const DECAY = 0.75;

export class CommitDelay {
  readonly #policy: CommitDelayPolicy;
  readonly #clock: Clock;
  readonly #onExpiry: () => void;
  /** The uncommitted rounds, oldest first. `index` is that of a round's first entry. */
  #rounds: { readonly index: number; readonly commands: number; readonly startedAt: number }[] = [];
  #uncommitted = 0;
  /** The recent peak of waiting and uncommitted commands. */
  #writers = 0;
  /** The moving average of the time from proposal to commit. */
  #commitMs = 0;
  #lastRoundAt = Number.NEGATIVE_INFINITY;
  #timer: Scheduled | null = null;
  #hasExpired = false;

  /** @param onExpiry called when a wait reaches its limit. The caller must then call `waits` again. */
  constructor(policy: CommitDelayPolicy, clock: Clock, onExpiry: () => void) {
    this.#policy = policy;
    this.#clock = clock;
    this.#onExpiry = onExpiry;
  }

  /**
   * Call it in each of the leader's event-loop iterations. Returns true if the backlog should wait. Otherwise the
   * caller must propose it now.
   */
  waits({ commit, lastIndex }: Pick<Status, "commit" | "lastIndex">, backlog: Backlog, now: number): boolean {
    this.#committed(commit, now);
    const { commands } = backlog;
    if (commands === 0) {
      this.#endWait();
      return false;
    }
    const { maxMs, minWriters, share } = this.#policy;
    const load = commands + this.#uncommitted;
    if (this.#hasExpired) this.#writers = load === 1 ? 0 : DECAY * this.#writers;
    else if (this.#timer === null && now - this.#lastRoundAt > IDLE_MS) this.#writers = 0;
    this.#writers = Math.max(this.#writers, load);
    const expectsMore = this.#writers >= minWriters && commands < share * this.#writers && !isFullRound(backlog);
    if (expectsMore && !this.#hasExpired && this.#commitMs >= MIN_COMMIT_MS) {
      this.#timer ??= this.#clock.after(maxMs, this.#expire);
      return true;
    }
    this.#endWait();
    this.#rounds.push({ index: lastIndex + 1, commands, startedAt: now });
    this.#uncommitted += commands;
    this.#lastRoundAt = now;
    return false;
  }

  /** Forgets the load. Call it when the leadership ends. */
  reset(): void {
    this.#endWait();
    this.#rounds = [];
    this.#uncommitted = 0;
    this.#writers = 0;
  }

  #committed(commit: number, now: number): void {
    for (let round = this.#rounds[0]; round !== undefined && round.index <= commit; round = this.#rounds[0]) {
      this.#rounds.shift();
      this.#uncommitted -= round.commands;
      // The cap limits the effect of one long pause.
      this.#commitMs += (Math.min(now - round.startedAt, 2 * this.#policy.maxMs) - this.#commitMs) / 8;
    }
  }

  #endWait(): void {
    this.#timer?.cancel();
    this.#timer = null;
    this.#hasExpired = false;
  }

  readonly #expire = (): void => {
    this.#hasExpired = true;
    this.#onExpiry();
  };
}
