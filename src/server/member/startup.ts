/**
 * The stages of a member's start, which decide what it may answer.
 *
 *     replaying ─▶ catching up ─┬─────────────▶ current
 *                               ├▶ stale ─────▶
 *                               └▶ incomplete ▶
 *
 * A member first applies what it knows to be committed, and then tries to catch up with a leader. If that takes too
 * long, it serves the state that it had when it stopped. A member without such a state is incomplete, and keeps waiting.
 */
import type { Environment, Scheduled } from "../../environment.ts";
import { type Entry, EntryKind } from "../consensus/engine.ts";
import type { Recovered, Storage } from "../persistence/storage.ts";
import type { Replica } from "../replica/interface.ts";
import { recoveredMembers } from "../replica/recovered-members.ts";

export type Stage = "replaying" | "catching up" | "stale" | "incomplete" | "current";

/** What a call reveals: the member's own progress, the member list, its data, or the changes from now on. */
export type Need = "progress" | "members" | "data" | "changes";

export interface StartupOptions extends Pick<Environment, "clock" | "logger"> {
  readonly replica: Replica;
  readonly storage: Pick<Storage, "commitHint" | "recordCaughtUp">;
  readonly recovered: Recovered;
  readonly electionTimeoutMs: number;
}

const CHECK_INTERVAL_MS = 100;
/** The number of election timeouts for which a member that has a leader tries to catch up, before it serves stale data. */
const CATCH_UP_TIMEOUTS = 3;
const FIRST_REPORT_MS = 10_000;
const REPORT_INTERVAL_MS = 60_000;
/** The index of the entry that an initial member writes from its flags. */
const GENESIS_INDEX = 1;

export class Startup {
  /** True if the data directory held nothing that came from a cluster or a snapshot. */
  readonly wasEmpty: boolean;
  readonly #options: Omit<StartupOptions, "recovered">;
  readonly #listeners = new Set<() => void>();
  readonly #unsubscribe: () => void;
  readonly #knownCommit: number;
  /** The kinds of the recovered entries that are not known to be committed. */
  readonly #unconfirmed: ReadonlySet<EntryKind>;
  /** Whether the entries up to `#knownCommit` give the state that this member had when it stopped. */
  readonly #hasState: boolean;
  #stage: Stage = "replaying";
  #replayedAt = 0;
  #reportAt: number;
  #timer: Scheduled | null = null;
  #isLinearizing = false;
  #isStopped = false;

  /** Must be created before the replica starts. */
  constructor({ recovered: { entries, snapshot }, ...options }: StartupOptions) {
    const { replica, storage, clock } = options;
    const { commit, lastIndex, untrusted } = replica.status().engine;
    this.#options = options;
    this.#knownCommit = commit;
    this.#reportAt = clock.now() + FIRST_REPORT_MS;
    this.#unconfirmed = new Set(entries.filter(({ index }) => index > commit).map(({ kind }) => kind));
    this.wasEmpty = snapshot === null && lastIndex <= GENESIS_INDEX;
    // A restored directory has no hint. Neither has one of 0.4, whose saved commit index can be arbitrarily old.
    const isLogConfirmed = !this.wasEmpty && !this.#unconfirmed.has(EntryKind.command);
    this.#hasState = !untrusted && (storage.commitHint?.hasCaughtUp ?? (isLogConfirmed && hasJoined(replica, entries)));
    storage.recordCaughtUp(this.#hasState);
    this.#unsubscribe = replica.onStatusChange(() => this.#catchUp());
    this.#check();
  }

  get stage(): Stage {
    return this.#stage;
  }

  allows(need: Need): boolean {
    const stage = this.#stage;
    if (stage === "current") return true;
    if (stage === "replaying" || stage === "catching up") return false;
    const { replica } = this.#options;
    const { leader, untrusted, applied, lastIndex } = replica.status().engine;
    switch (need) {
      case "progress":
        return true;
      case "members": {
        const isListCurrent = leader === 0n && !untrusted && !this.#unconfirmed.has(EntryKind.membership);
        return stage === "stale" || (isListCurrent && replica.keyspace.members.get(replica.memberId) !== null);
      }
      case "data":
        return stage === "stale";
      case "changes": {
        // A new watch would receive the entries that this member has yet to apply, although they precede it.
        const hasBacklog = leader !== 0n || (applied < lastIndex && this.#unconfirmed.has(EntryKind.command));
        return stage === "stale" && !hasBacklog;
      }
    }
  }

  /** Calls `listener` periodically during the start, and a last time when the member is current. */
  onProgress(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  stop(): void {
    this.#isStopped = true;
    this.#timer?.cancel();
    this.#unsubscribe();
  }

  #check(): void {
    const { replica, clock, electionTimeoutMs } = this.#options;
    const { applied, leader, membership } = replica.status().engine;
    const now = clock.now();
    if (this.#stage === "replaying" && applied >= this.#knownCommit) {
      this.#stage = "catching up";
      this.#replayedAt = now;
    }
    const expectsLeader = leader !== 0n || membership.voters.join() === String(replica.memberId);
    const limitMs = electionTimeoutMs * (expectsLeader ? CATCH_UP_TIMEOUTS : 1);
    if (this.#stage === "catching up" && now - this.#replayedAt >= limitMs)
      this.#stage = this.#hasState ? "stale" : "incomplete";
    if (now >= this.#reportAt) this.#report();
    this.#timer = clock.after(CHECK_INTERVAL_MS, () => this.#check());
    this.#catchUp();
    for (const listener of this.#listeners) listener();
  }

  #catchUp(): void {
    const { replica, storage } = this.#options;
    if (this.#isLinearizing || replica.status().engine.leader === 0n) return;
    this.#isLinearizing = true;
    replica.linearize((error) => {
      this.#isLinearizing = false;
      if (error !== null || this.#isStopped) return;
      this.stop();
      this.#stage = "current";
      storage.recordCaughtUp(true);
      for (const listener of this.#listeners) listener();
    });
  }

  #report(): void {
    const { replica, clock, logger } = this.#options;
    const { applied, lastIndex, leader } = replica.status().engine;
    const stage = this.#stage;
    this.#reportAt = clock.now() + REPORT_INTERVAL_MS;
    const service = stage === "stale" ? "serializable reads may be stale" : "it serves no data yet";
    const isWorking = stage === "replaying" || leader !== 0n;
    const cause = isWorking
      ? `It has applied ${applied} of the ${lastIndex} entries in its log`
      : "It needs a leader: check that a majority of the members is running and reachable";
    logger[isWorking ? "info" : "warn"](
      { stage },
      `this member has not caught up since it started, so ${service}. ${cause}`,
    );
  }
}

function hasJoined({ keyspace, memberId }: Replica, entries: readonly Entry[]): boolean {
  return recoveredMembers(keyspace.members, entries).some(({ id }) => id === memberId);
}
