import { isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import type { Subscriber, Subscription } from "./connection.ts";
import type { Link } from "./link.ts";
import type { Topology } from "./topology.ts";

const RECONNECT_MS = 250;
/** The delay doubles up to this while no subscription succeeds, as behind a proxy without pub/sub. */
const MAX_RECONNECT_MS = 8_000;
/** The interval between PINGs. A subscriber otherwise sends nothing, so it would not detect a half-open connection. */
const HEARTBEAT_MS = 2_000;

interface Entry extends Subscription {
  active: boolean;
  readonly subscriber: Subscriber;
}

/** All subscriptions of a connection, on one link that is opened on first use. One link is enough for a Cluster, which delivers each message to every node. */
export class Subscriptions {
  readonly #topology: Topology;
  readonly #entries = new Map<string, Entry>();
  readonly #changes = new Map<string, Promise<unknown>>();
  #link: Link | null = null;
  #reconnectMs = RECONNECT_MS;
  #closed = false;

  constructor(topology: Topology) {
    this.#topology = topology;
  }

  add(channel: string, subscriber: Subscriber): Subscription {
    const entry: Entry = { active: false, subscriber, close: () => this.#remove(channel, entry) };
    this.#entries.set(channel, entry);
    if (this.#link === null) outsideTrace(() => this.#connect());
    else this.#subscribe(this.#link, channel, entry);
    return entry;
  }

  close(): void {
    this.#closed = true;
    this.#link?.close();
  }

  #remove(channel: string, entry: Entry): void {
    entry.active = false;
    if (this.#entries.get(channel) !== entry) return;
    this.#entries.delete(channel);
    const link = this.#link;
    if (link !== null) this.#inOrder(channel, link, () => link.unsubscribe(channel));
  }

  #connect(): void {
    this.#link = null;
    if (this.#closed || this.#entries.size === 0) return;
    const address = this.#topology.addressOf();
    const link = this.#topology.pool.dial(address);
    this.#link = link;
    link.onMessage = (channel, message) => this.#entries.get(channel)?.subscriber.onMessage(message);
    for (const [channel, entry] of this.#entries) this.#subscribe(link, channel, entry);

    const heartbeat = setInterval(() => {
      if (address !== this.#topology.addressOf()) link.close();
      // Any reply, even an error, shows that the connection is alive. The link closes itself if no reply arrives.
      else if (this.#entries.size > 0) link.send(["PING"]).catch(() => {});
    }, HEARTBEAT_MS).unref();
    void link.ended.then(() => {
      clearInterval(heartbeat);
      for (const entry of this.#entries.values()) entry.active = false;
      if (this.#closed) return;
      if (address === this.#topology.addressOf()) this.#topology.refresh();
      setTimeout(() => this.#connect(), this.#reconnectMs).unref();
      this.#reconnectMs = Math.min(2 * this.#reconnectMs, MAX_RECONNECT_MS);
    });
  }

  #subscribe(link: Link, channel: string, entry: Entry): void {
    this.#inOrder(channel, link, async () => {
      await link.subscribe(channel);
      if (this.#entries.get(channel) !== entry || !link.isOpen) return;
      this.#reconnectMs = RECONNECT_MS;
      entry.active = true;
      entry.subscriber.onSubscribed();
    });
  }

  /**
   * Runs `change` after the channel's previous subscribe or unsubscribe has finished, because the client libraries keep
   * their own record of subscribed channels. A transient failure closes the link.
   */
  #inOrder(channel: string, link: Link, change: () => Promise<unknown>): void {
    const done: Promise<unknown> = (this.#changes.get(channel) ?? Promise.resolve())
      .then(change)
      // A channel that the ACL denies stays inactive.
      .catch((error: unknown) => isTransient(error) && link.close())
      .then(() => this.#changes.get(channel) === done && this.#changes.delete(channel));
    this.#changes.set(channel, done);
  }
}
