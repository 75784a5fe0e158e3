import { announcedAddress } from "./cluster.ts";
import type { RedisConnection, Reply, Script, Subscriber, Subscription } from "./connection.ts";
import { replyOf } from "./errors.ts";
import { Subscriptions } from "./subscriptions.ts";
import type { Topology } from "./topology.ts";

const MAX_ATTEMPTS = 6;
const REDIRECTION = /^(MOVED|ASK) (\d+) (.*):(\d+)$/;

/** Runs scripts on a topology. It repeats a script only after a reply that proves that the script did not run. */
export class RoutedConnection implements RedisConnection {
  readonly keyPrefix: string;
  readonly #topology: Topology;
  readonly #subscriptions: Subscriptions;

  constructor(topology: Topology, keyPrefix: string) {
    this.keyPrefix = keyPrefix;
    this.#topology = topology;
    this.#subscriptions = new Subscriptions(topology);
  }

  async run(script: Script, keys: readonly string[], args: readonly string[]): Promise<Reply> {
    const topology = this.#topology;
    let address = topology.addressOf(keys[0]);
    let asking = false;
    for (let attempt = 1; ; attempt++) {
      const link = topology.pool.get(address);
      const cached = attempt === 1 && link.scripts.has(script.sha);
      if (!cached) link.scripts.add(script.sha);
      // A failure of ASKING can be ignored, because the script then fails too or is redirected.
      if (asking) link.send(["ASKING"]).catch(() => {});
      try {
        const body = cached ? script.sha : script.source;
        return await link.send([cached ? "EVALSHA" : "EVAL", body, String(keys.length), ...keys, ...args], keys[0]);
      } catch (error) {
        const reply = replyOf(error) ?? "";
        if (cached && reply.startsWith("NOSCRIPT ")) continue;
        const [, kind, slot, host, port] = REDIRECTION.exec(reply) ?? [];
        if (kind !== undefined && topology.moved !== undefined && attempt < MAX_ATTEMPTS) {
          address = announcedAddress(host, Number(port), address);
          asking = kind === "ASK";
          if (!asking) topology.moved(Number(slot), address);
          continue;
        }
        // The server has become a replica. Close the link, so that the next connection resolves the host name again.
        if (/^(?:READONLY|MASTERDOWN) /.test(reply)) link.close(error);
        if (!link.isOpen || reply.startsWith("CLUSTERDOWN ")) topology.refresh();
        throw error;
      }
    }
  }

  subscribe(channel: string, subscriber: Subscriber): Subscription {
    return this.#subscriptions.add(channel, subscriber);
  }

  close(): Promise<void> {
    this.#subscriptions.close();
    this.#topology.close();
    return Promise.resolve();
  }
}
