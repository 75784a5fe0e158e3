/**
 * Implements a semaphore in the format of `consul lock -n`. The key `.lock` lists the holders' sessions. Each holder
 * also locks a key named after its session; a listed session without that key has ended.
 */
import { mismatch } from "../../client/coordination/errors.ts";
import type { LockDriver } from "../../client/drivers/driver.ts";
import { describeNamed } from "../../client/kv/names.ts";
import type { ConsulApi } from "./api.ts";
import { type ClaimEnvironment, driverOf, type Layout } from "./claim.ts";
import { prefixOf } from "./keys.ts";
import {
  type Entry,
  encodeValue,
  MAX_OPERATIONS,
  type Operation,
  type Outcome,
  read,
  type Snapshot,
  textOf,
  transact,
} from "./kv.ts";

/** Marks a key as part of a semaphore for Consul's own clients. */
const SEMAPHORE_FLAGS = "16210313421097356768";

interface HolderList {
  readonly limit: number;
  readonly holders: readonly string[];
  /** The `ModifyIndex` of the key that holds the list, or 0 if the key does not exist. */
  readonly index: number;
}

/** The releases of one semaphore that are in progress. They share a write, because each changes the same list. */
interface Releases {
  readonly sessions: Set<string>;
  /** Resolves with the sessions that were holders. */
  readonly done: Promise<ReadonlySet<string>>;
}

export function semaphoreDrivers(environment: ClaimEnvironment): (name: string, permits: number) => LockDriver {
  const releases = new Map<string, Releases>();
  return (name, permits) => driverOf(environment, new SemaphoreLayout(environment.api, releases, name, permits));
}

class SemaphoreLayout implements Layout {
  readonly key: string;
  readonly #listKey: string;
  readonly #api: ConsulApi;
  readonly #permits: number;
  readonly #description: string;
  readonly #releases: Map<string, Releases>;

  constructor(api: ConsulApi, releases: Map<string, Releases>, name: string, permits: number) {
    this.key = prefixOf(name);
    this.#listKey = `${this.key}.lock`;
    this.#api = api;
    this.#permits = permits;
    this.#description = describeNamed("semaphore", name);
    this.#releases = releases;
  }

  heldBy(state: Snapshot, session: string): Entry | undefined {
    return this.#list(state)?.holders.includes(session) === true ? this.#entryOf(state, session) : undefined;
  }

  isAvailable(state: Snapshot): boolean {
    return this.#matchingList(state).holders.filter((holder) => this.#entryOf(state, holder)).length < this.#permits;
  }

  contenders(state: Snapshot): readonly Entry[] {
    this.#validList(state);
    // Consul's own clients create their key before they wait.
    return [...state.entries.values()].filter(
      ({ Key, Session }) => Session !== undefined && Key === this.key + Session,
    );
  }

  async take(state: Snapshot, Session: string, Value: string): Promise<Outcome> {
    const list = this.#matchingList(state);
    const join = (others: readonly string[]): Operation[] => [
      this.#store(list, [...others, Session]),
      { Verb: "lock", Key: this.key + Session, Session, Value, Flags: SEMAPHORE_FLAGS },
    ];
    if (list.holders.length < this.#permits) return transact(this.#api, this.#description, join(list.holders));
    for (const ended of list.holders.filter((holder) => this.#entryOf(state, holder) === undefined)) {
      // Locking the previous holder's key makes Consul apply that session's lock delay to the permit.
      const Key = this.key + ended;
      const others = list.holders.filter((holder) => holder !== ended);
      const outcome = await transact(this.#api, this.#description, [
        { Verb: "lock", Key, Session },
        { Verb: "delete", Key },
        ...join(others),
      ]);
      if (outcome !== "delayed") return outcome;
    }
    return "delayed";
  }

  async leave(session: string): Promise<boolean> {
    let releases = this.#releases.get(this.key);
    if (releases === undefined) {
      const sessions = new Set([session]);
      releases = { sessions, done: this.#remove(sessions) };
      this.#releases.set(this.key, releases);
    }
    releases.sessions.add(session);
    return (await releases.done).has(session);
  }

  async #remove(sessions: Set<string>): Promise<ReadonlySet<string>> {
    const holders = new Set<string>();
    try {
      while (sessions.size > 0) {
        const batch = [...sessions].slice(0, MAX_OPERATIONS - 1);
        const list = this.#list(await read(this.#api, this.#listKey));
        // The sessions outlive their permits, so their keys are deleted even if the list no longer has them.
        const operations = batch.map((session): Operation => ({ Verb: "delete", Key: this.key + session }));
        const others = list?.holders.filter((holder) => !batch.includes(holder)) ?? [];
        if (list !== null && others.length < list.holders.length) operations.unshift(this.#store(list, others));
        if ((await transact(this.#api, this.#description, operations)) === "conflict") continue;
        for (const session of batch) {
          sessions.delete(session);
          if (list?.holders.includes(session) === true) holders.add(session);
        }
      }
      return holders;
    } finally {
      this.#releases.delete(this.key);
    }
  }

  #entryOf(state: Snapshot, session: string): Entry | undefined {
    const entry = state.entries.get(this.key + session);
    return entry?.Session === session ? entry : undefined;
  }

  #store({ limit, index: Index }: HolderList, holders: readonly string[]): Operation {
    const Key = this.#listKey;
    if (holders.length === 0) return { Verb: "delete-cas", Key, Index };
    const text = JSON.stringify({ Limit: limit, Holders: Object.fromEntries(holders.map((holder) => [holder, true])) });
    return { Verb: "cas", Key, Index, Value: encodeValue(text, this.#description), Flags: SEMAPHORE_FLAGS };
  }

  #matchingList(state: Snapshot): HolderList {
    const list = this.#validList(state);
    if (list.limit !== this.#permits) throw mismatch(this.#description, `${list.limit} permits`, `${this.#permits}`);
    return list;
  }

  #validList(state: Snapshot): HolderList {
    const list = this.#list(state);
    if (list !== null) return list;
    const found = `a lock or other data at the key ${JSON.stringify(this.#listKey)}`;
    throw mismatch(this.#description, found, "a semaphore");
  }

  /** Parses the list of holders. Returns null if the key holds unrecognized data. */
  #list(state: Snapshot): HolderList | null {
    const entry = state.entries.get(this.#listKey);
    if (entry === undefined) return { limit: this.#permits, holders: [], index: 0 };
    if (entry.Flags !== SEMAPHORE_FLAGS) return null;
    try {
      const { Limit, Holders } = JSON.parse(textOf(entry)) as { Limit: unknown; Holders: object | null };
      return typeof Limit === "number"
        ? { limit: Limit, holders: Object.keys(Holders ?? {}), index: entry.ModifyIndex }
        : null;
    } catch {
      return null;
    }
  }
}
