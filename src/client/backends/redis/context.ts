import { randomBytes } from "node:crypto";
import type { RedisConnection } from "./connection/connection.ts";
import { Channel } from "./notifications.ts";
import { WAKE_CHANNEL } from "./scripts/queue.ts";

/** The state shared by the drivers of one client. */
export class Context {
  readonly connection: RedisConnection;
  readonly ttlMs: number;
  /** Delivers grants to this client's waiters. */
  readonly wakeUps: Channel;
  readonly #clientId = randomBytes(12).toString("base64url");
  #lastId = 0;

  constructor(connection: RedisConnection, ttlMs: number) {
    this.connection = connection;
    this.ttlMs = ttlMs;
    this.wakeUps = new Channel(connection, WAKE_CHANNEL + this.#clientId);
  }

  /** Returns a globally unique ID, from which scripts derive this client's channel. */
  newId(): string {
    return `${this.#clientId}.${++this.#lastId}`;
  }
}
