import { randomBytes } from "node:crypto";
import type { Clock } from "../../environment.ts";
import type { RedisConnection } from "./connection/connection.ts";
import { Channel } from "./notifications.ts";
import { RenewalBatcher } from "./renewal-batcher.ts";
import { WAKE_CHANNEL } from "./scripts/queue.ts";
import { WaiterGroup } from "./waiter-group.ts";

/** The state shared by the drivers of one client. */
export class Context {
  readonly connection: RedisConnection;
  readonly ttlMs: number;
  readonly clock: Clock;
  /** Delivers grants to this client's waiters. */
  readonly wakeUps: Channel;
  readonly renewals: RenewalBatcher;
  /** Whether a proxy has been seen to put a lock's two keys on different servers. */
  splitsLockKeys = false;
  readonly #waiterGroups = new Map<string, WaiterGroup>();
  readonly #clientId = randomBytes(12).toString("base64url");
  #lastId = 0;

  constructor(connection: RedisConnection, ttlMs: number, clock: Clock) {
    this.clock = clock;
    this.connection = connection;
    this.ttlMs = ttlMs;
    this.renewals = new RenewalBatcher(connection);
    this.wakeUps = new Channel(connection, WAKE_CHANNEL + this.#clientId);
  }

  /** Returns the group for a new waiter in the queue at `key`. */
  waiterGroup(key: string, ttlMs: number): WaiterGroup {
    const id = `${ttlMs} ${key}`;
    const group =
      this.#waiterGroups.get(id) ??
      new WaiterGroup(this.connection, this.wakeUps, key, ttlMs, () => this.#waiterGroups.delete(id));
    this.#waiterGroups.set(id, group);
    return group;
  }

  /** Returns a globally unique ID, from which scripts derive this client's channel. */
  newId(): string {
    return `${this.#clientId}.${++this.#lastId}`;
  }
}
