/**
 * What one session knows about a queue of sequential znodes. Its contenders share it, because a listing for each of them
 * would make the traffic grow with the square of their number.
 *
 * Sequence numbers only increase, so the znodes ahead of a contender can disappear, but no new ones can appear. One
 * listing that covers a contender therefore names everything that it will ever wait for.
 */
import type { Connection } from "./connection.ts";
import { conflicts, type Entry, entriesOf, type Role, rolesInQueue } from "./layout.ts";
import { Status } from "./protocol.ts";
import type { Session } from "./session.ts";
import { type Watch, watchNode } from "./znodes.ts";

/** Up to this many znodes, a listing costs about as much as any other request. */
export const SHORT_LIST = 16;

/** One of the session's znodes. */
export interface OwnEntry extends Entry {
  /** The creation zxid. */
  readonly zxid: bigint;
}

const queues = new WeakMap<Session, Map<string, WaitQueue>>();

export class WaitQueue {
  readonly #parent: string;
  readonly #roles: readonly Role[];
  readonly #forget: () => void;
  /** The session's own znodes, oldest first. */
  readonly #own: OwnEntry[] = [];
  readonly #lookups = new Map<string, Promise<unknown>>();
  readonly #removals = new Map<string, Promise<unknown>>();
  /** The last listing, oldest first, without the znodes that are known to be deleted. */
  #listed = new Map<string, Entry>();
  /** Every znode up to this sequence number is listed, is the session's own, or has been deleted. */
  #coveredThrough = -1;
  /** The parent's creation zxid in the last listing. Sequence numbers restart when the parent is recreated. */
  #parentZxid: Buffer | null = null;
  #lastListing: Promise<unknown> = Promise.resolve();
  #nextListing: { readonly connection: Connection; readonly done: Promise<void> } | null = null;
  #users = 0;

  /** Returns the session's queue. Call `leave` once the contender has no znode. */
  static enter(session: Session, parent: string, role: Role): WaitQueue {
    let byKey = queues.get(session);
    if (byKey === undefined) queues.set(session, (byKey = new Map()));
    const roles = rolesInQueue(role);
    const key = keyOf(parent, role);
    let queue = byKey.get(key);
    if (queue === undefined) byKey.set(key, (queue = new WaitQueue(parent, roles, () => byKey.delete(key))));
    queue.#users++;
    return queue;
  }

  /** Returns the oldest znode that the sessions have listed. If it still exists, it is first in the queue. */
  static oldestListed(sessions: Iterable<Session>, parent: string, role: Role): Entry | undefined {
    for (const session of sessions) {
      const queue = queues.get(session)?.get(keyOf(parent, role));
      const oldest = queue && queue.#listed.values().next().value;
      if (oldest !== undefined) return oldest;
    }
    return undefined;
  }

  private constructor(parent: string, roles: readonly Role[], forget: () => void) {
    this.#parent = parent;
    this.#roles = roles;
    this.#forget = forget;
  }

  leave(): void {
    if (--this.#users === 0) this.#forget();
  }

  /** The approximate number of znodes. */
  get length(): number {
    return Math.max(this.#listed.size, this.#users);
  }

  /** Registers a znode, unless it has been deleted with an earlier parent while its contender was retrying. */
  add(own: OwnEntry): void {
    if (this.#predatesParent(own)) return;
    this.#own.push(own);
    if (own.sequence === this.#coveredThrough + 1) this.#coveredThrough++;
  }

  /** Records that a znode has been deleted. */
  drop(name: string): void {
    this.#listed.delete(name);
    const index = this.#own.findIndex((entry) => entry.name === name);
    if (index !== -1) this.#own.splice(index, 1);
  }

  /** Records that the session is deleting one of its znodes. */
  onRemoval({ name }: Entry, removal: Promise<void>): void {
    const forget = (): boolean => this.#removals.delete(name);
    this.#removals.set(name, removal.then(forget, forget));
  }

  /** Resolves when the session's attempt to delete a znode has ended. Undefined if none is in flight. */
  removalOf({ name }: Entry): Promise<unknown> | undefined {
    return this.#removals.get(name);
  }

  /** Whether one of the session's znodes is known to have been deleted. */
  isDropped(own: OwnEntry): boolean {
    return !this.#own.includes(own);
  }

  isListed({ name }: Entry): boolean {
    return this.#listed.has(name);
  }

  /**
   * Returns the session's closest znode that `own` must wait for. A newer znode with a lower sequence number belongs to
   * a recreated parent.
   */
  ownBlocker(own: OwnEntry): Entry | undefined {
    return this.#own.findLast(
      (entry) => entry.sequence < own.sequence && entry.zxid < own.zxid && conflicts(entry, own),
    );
  }

  /** Returns the listed znodes that `own` must wait for, oldest first. They may have been deleted since. */
  listedBlockers(own: Entry): Entry[] {
    const blockers: Entry[] = [];
    for (const entry of this.#listed.values()) {
      if (entry.sequence >= own.sequence) break;
      if (conflicts(entry, own)) blockers.push(entry);
    }
    return blockers;
  }

  /** Returns whether a znode exists. If so, `watch` fires when it is deleted. */
  async exists(connection: Connection, { name }: Entry, watch?: Watch): Promise<boolean> {
    const path = `${this.#parent}/${name}`;
    const drop = (): void => this.drop(name);
    const exists = await (watch === undefined
      ? this.#lookUp(connection, path)
      : watchNode(connection, path, watch, drop));
    if (!exists) drop();
    return exists;
  }

  /**
   * Finds out which of the znodes ahead of `own` remain, by the cheaper of a listing and a request for each. Returns
   * whether `own` exists.
   */
  async update(connection: Connection, own: Entry, blockers: readonly Entry[]): Promise<boolean> {
    const isListed = this.isListed(own);
    const parentZxid = this.#parentZxid;
    if (parentZxid !== null && own.sequence <= this.#coveredThrough && blockers.length * SHORT_LIST <= this.length) {
      const [parent, exists] = await Promise.all([
        isListed ? null : connection.send(connection.protocol.exists(this.#parent, false), Status.noNode),
        this.exists(connection, own),
        ...blockers.map((blocker) => this.exists(connection, blocker)),
      ]);
      if (isListed || parent?.stat.czxid.equals(parentZxid) === true) return exists;
    }
    await this.list(connection);
    return this.isListed(own);
  }

  /**
   * Lists the queue after the requests that were sent so far. Even on a lagging follower, a listing that contains a
   * znode contains all older ones. Concurrent calls share a request, and a long queue has one in flight at a time.
   */
  list(connection: Connection): Promise<void> {
    if (this.#nextListing?.connection === connection) return this.#nextListing.done;
    const ready = this.length > SHORT_LIST ? this.#lastListing : Promise.resolve();
    const done = ready.then(async () => {
      if (this.#nextListing?.done === done) this.#nextListing = null;
      const createdBefore = [...this.#own];
      const response = await connection.send(connection.protocol.getChildren(this.#parent, false), Status.noNode);
      const entries = entriesOf(response?.children ?? [], this.#roles);
      this.#listed = new Map(entries.map((entry) => [entry.name, entry]));
      for (const own of createdBefore) if (!this.isListed(own)) this.drop(own.name);
      this.#coveredThrough = entries.at(-1)?.sequence ?? -1;
      this.#parentZxid = response?.stat.czxid ?? null;
      // A znode may also have been registered while the request was in flight.
      for (const own of this.#own.filter((entry) => this.#predatesParent(entry))) this.drop(own.name);
    });
    this.#nextListing = { connection, done };
    this.#lastListing = done.catch(() => undefined);
    return done;
  }

  /** Whether a znode is older than the parent in the last listing, which proves that it has been deleted. */
  #predatesParent(own: OwnEntry): boolean {
    return this.#parentZxid !== null && own.zxid < this.#parentZxid.readBigInt64BE();
  }

  async #lookUp(connection: Connection, path: string): Promise<boolean> {
    let lookup = this.#lookups.get(path);
    if (lookup === undefined) {
      lookup = connection.send(connection.protocol.exists(path, false), Status.noNode);
      const forget = (): boolean => this.#lookups.delete(path);
      this.#lookups.set(path, lookup);
      lookup.then(forget, forget);
    }
    return (await lookup) !== null;
  }
}

function keyOf(parent: string, role: Role): string {
  return `${rolesInQueue(role)[0]}${parent}`;
}
