/** One incarnation of an application process. It uses the public API, and reports each call and result to the oracle. */
import type { CallOptions } from "../../../../src/client/connection/store.ts";
import { unavailable } from "../../../../src/client/connection/testing/memory-faults.ts";
import { hasCode } from "../../../../src/client/context/operation-context.ts";
import type { ErrorCode } from "../../../../src/error-codes.ts";
import { QuorateError } from "../../../../src/errors.ts";
import type { Replica, ReplicaLink } from "../../../../src/integrations/merging/index.ts";
import { logOf } from "../../../../src/shared/arguments/warning.ts";
import { ClockRate, VirtualClock } from "../../../../src/simulator/virtual/clock.ts";
import { VirtualProcess } from "../../../../src/simulator/virtual/process.ts";
import { Connection } from "./connection.ts";
import { namesOf, type Seen, type Write } from "./knowledge.ts";
import { seenBy, Witness } from "./oracle.ts";
import { type Item, isCounter, MAP, nameOf, REPLICA } from "./records.ts";
import type { Site } from "./site.ts";
import type { World } from "./world.ts";

/** What a process does, and what its successor does after a crash. */
export interface Role {
  readonly site: Site;
  readonly writes: boolean;
  /** It has a link to each. */
  readonly peers: readonly Site[];
}

export interface Link {
  readonly name: string;
  readonly peer: Site;
  readonly handle: ReplicaLink;
  /** The value of `lastSyncedAt` that was checked last. */
  checked: number | null;
}

const MAX_CLOCK_SHIFT_MS = 86_400_000;

export class Process {
  readonly name: string;
  readonly role: Role;
  readonly virtual: VirtualProcess;
  readonly clock: VirtualClock;
  readonly witness: Witness = new Witness();
  readonly local: Connection;
  readonly links: Set<Link> = new Set();
  readonly #world: World;

  constructor(world: World, role: Role, name: string) {
    this.#world = world;
    this.role = role;
    this.name = name;
    const rate = new ClockRate(world.timeline);
    rate.wallShiftMs = world.random.below(2 * MAX_CLOCK_SHIFT_MS) - MAX_CLOCK_SHIFT_MS;
    this.virtual = new VirtualProcess(world.timeline);
    this.clock = new VirtualClock(world.timeline, rate, this.virtual);
    logOf(this.clock).warn = (message) => world.journal.trace(() => `${name} warns: ${message}`);
    this.local = new Connection(world, this, role.site);
    for (const peer of role.peers) this.link(peer);
  }

  /** Each call has a new handle, as in a request handler. */
  get #replica(): Replica {
    return this.#world.build.replica(this.local, REPLICA);
  }

  async write(kind: Write["kind"], item: Item, seen: Seen | null, options: CallOptions): Promise<void> {
    const { oracle, journal, random } = this.#world;
    const { model } = this.role.site;
    const write = oracle.begin(this.witness, model, { kind, item, seen }, random.bernoulli(0.3));
    journal.trace(() => `${this.name} calls ${write.name} on ${item}${seen ? `, seen ${namesOf(seen.values)}` : ""}`);
    const [map, key] = [this.#replica.map(MAP), nameOf(item)];
    let outcome: Write["outcome"] = "acknowledged";
    try {
      if (kind === "add") await this.#replica.counter(key).add(write.amount, options);
      else if (kind === "put") await map.put(key, write.name, { ...options, seen: seen?.token });
      else await map.delete(key, { ...options, seen: seen?.token });
    } catch (error) {
      outcome = hasCode(error, "OUTCOME_UNKNOWN") ? "unknown" : "failed";
      this.#expect(error, "write", "OUTCOME_UNKNOWN", "TIMEOUT", "ABORTED");
    }
    journal.trace(() => `${this.name}: ${write.name} is ${outcome}`);
    oracle.end(this.witness, model, write, outcome);
  }

  /** Returns null for a counter, and if the read fails. */
  async read(item: Item): Promise<Seen | null> {
    const { oracle } = this.#world;
    const views = this.role.site.model.follow(item);
    try {
      if (isCounter(item)) {
        oracle.read(this.name, item, await this.#replica.counter(nameOf(item)).get(), views());
        return null;
      }
      const { values, seen } = await this.#replica.map(MAP).get(nameOf(item));
      return seenBy(this.witness, seen, oracle.read(this.name, item, values, views()));
    } catch (error) {
      this.#expect(error, "read", "TIMEOUT");
      return null;
    }
  }

  /** Returns the site's contents: the map through `range()`, and the counters. */
  async contents(items: readonly Item[]): Promise<Map<Item, string[] | bigint>> {
    const contents = new Map<Item, string[] | bigint>();
    for (const item of items)
      contents.set(item, isCounter(item) ? await this.#replica.counter(nameOf(item)).get() : []);
    for await (const { key, values } of this.#replica.map(MAP).range()) contents.set(`key ${key}`, values);
    return contents;
  }

  link(peer: Site): void {
    const world = this.#world;
    const name = `${this.name}'s link to ${peer.name}`;
    const remote = world.random.bernoulli(0.8) ? () => this.#dial(peer) : new Connection(world, this, peer);
    const handle = this.#replica.sync(remote, world.random.bernoulli(0.5) ? { requestTimeoutMs: 4_000 } : {});
    handle.onError((error) => {
      world.journal.trace(() => `${name} fails: ${error.message}`);
      this.#expect(error, "link", "TIMEOUT", "UNAVAILABLE", "COMPACTED", "OUTCOME_UNKNOWN");
    });
    this.links.add({ name, peer, handle, checked: null });
  }

  async reopen(link: Link): Promise<void> {
    this.links.delete(link);
    await link.handle.close();
    this.link(link.peer);
  }

  /** Returns false if it timed out, or if the link was closed. */
  async caughtUp(link: Link, timeoutMs: number): Promise<boolean> {
    const { journal, oracle } = this.#world;
    const calledAt = journal.now;
    journal.trace(() => `${link.name}: caughtUp()`);
    try {
      await link.handle.caughtUp({ timeoutMs });
    } catch (error) {
      this.#expect(error, "caughtUp()", "TIMEOUT", ...(this.links.has(link) ? [] : (["CLOSED"] as const)));
      return false;
    }
    oracle.synced("caughtUp()", link.name, [this.role.site.model, link.peer.model], calledAt);
    return true;
  }

  /** Call it after every event, so that a link has no time to make a false claim true. */
  checkLastSyncedAt(): void {
    for (const link of this.links) {
      const { lastSyncedAt } = link.handle;
      if (lastSyncedAt === null || lastSyncedAt === link.checked) continue;
      link.checked = lastSyncedAt;
      // Both readings of the wall clock are rounded down to whole ms.
      const time = this.#world.journal.now - (this.clock.wallClock() - lastSyncedAt) - 1;
      this.#world.oracle.synced("lastSyncedAt", link.name, [this.role.site.model, link.peer.model], time);
    }
  }

  async #dial(peer: Site): Promise<Connection> {
    const { random, journal } = this.#world;
    await new Promise<void>((resolve) => this.clock.after(random.between(1, 200), resolve));
    if (journal.now >= Math.max(peer.isolatedUntil, this.role.site.isolatedUntil))
      return new Connection(this.#world, this, peer);
    journal.reach("dial during a partition");
    throw unavailable();
  }

  #expect(error: unknown, call: string, ...codes: ErrorCode[]): void {
    const { journal } = this.#world;
    // A link wraps every error, including a TypeError of its own.
    let cause = error;
    while (cause instanceof QuorateError && cause.code !== "ABORTED" && cause.cause !== undefined) cause = cause.cause;
    const isExpected = hasCode(error, ...codes) || (hasCode(error, "CLOSED") && this.local.state.is === "closed");
    if (isExpected && cause instanceof QuorateError)
      journal.reach(`${call} that fails with ${(error as QuorateError).code}`);
    else
      journal.violate(
        "errors are documented",
        `a ${call} of ${this.name} failed with ${String(error)} (${String(cause)})`,
      );
  }
}
