/** Wakes waiters and observers by pub/sub. Messages can be lost, so their receivers also check on a timer. */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { RedisConnection, Subscription } from "./connection/connection.ts";

/** The polling interval while the subscription is down, or denied by an ACL. */
const POLL_MS = 100;

/** A pub/sub channel. A message is `<listener's ID> <payload>`, only an ID, or empty for all listeners. */
export class Channel {
  readonly listeners: Map<string, Listener> = new Map();
  readonly #connection: RedisConnection;
  readonly #name: string;
  #subscription: Subscription | undefined;

  constructor(connection: RedisConnection, name: string) {
    this.#connection = connection;
    this.#name = name;
  }

  /** Subscribes on the first call. Returns whether messages are being delivered. */
  subscribe(): boolean {
    this.#subscription ??= this.#connection.subscribe(this.#name, {
      onMessage: (message) => this.#deliver(message),
      onSubscribed: () => this.#deliver(""),
    });
    return this.#subscription.active;
  }

  close(): void {
    this.#subscription?.close();
  }

  #deliver(message: string): void {
    const [id = "", payload = ""] = message.split(" ");
    if (id === "") for (const listener of this.listeners.values()) listener.notify("");
    else this.listeners.get(id)?.notify(payload);
  }
}

/** Waits for one message. Create it before reading the state, because a message can overtake the response. */
export class Listener implements Disposable {
  readonly #channel: Channel;
  readonly #id: string;
  #payload: string | undefined;
  #wake: (() => void) | undefined;

  constructor(channel: Channel, id: string) {
    this.#channel = channel;
    this.#id = id;
    channel.listeners.set(id, this);
  }

  notify(payload: string): void {
    this.#payload = payload;
    this.#wake?.();
  }

  get notified(): boolean {
    return this.#payload !== undefined;
  }

  /** Ends the current wait without a message. */
  interrupt(): void {
    this.#wake?.();
  }

  /**
   * Returns the payload, or undefined if no message arrives in time.
   * @param limitMs `Infinity` if something else polls on behalf of this listener
   */
  async next(limitMs: number, ctx: OperationContext): Promise<string | undefined> {
    ctx.throwIfDone();
    const subscribed = this.#channel.subscribe();
    if (this.#payload !== undefined) return this.#payload;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#wake = resolve;
    const timer =
      limitMs === Infinity ? null : nodeClock.after(subscribed ? limitMs : Math.min(limitMs, POLL_MS), resolve);
    try {
      await ctx.race(promise);
      return this.#payload;
    } finally {
      timer?.cancel();
    }
  }

  [Symbol.dispose](): void {
    this.#channel.listeners.delete(this.#id);
  }
}
