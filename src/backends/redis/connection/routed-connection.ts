import { type Caller, WithdrawnError } from "../../../client/context/caller.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { authFailed } from "../../../client/drivers/errors.ts";
import { outlasts } from "../../../client/drivers/policy/failure-policy.ts";
import { announcedAddress } from "./cluster.ts";
import type { RedisConnection, RenewalTerms, Reply, Script, Subscriber, Subscription } from "./connection.ts";
import { CertificateError, outcomeUnknown, replyOf } from "./errors.ts";
import { PROBE_WRITE, probeKeyNear, probeScripts } from "./probe.ts";
import { Subscriptions } from "./subscriptions.ts";
import type { Topology } from "./topology.ts";

const MAX_ATTEMPTS = 6;
/** A renewal is overdue after a sixth of its TTL, so each further attempt gets a new spare link. */
const SPARES_PER_TTL = 8;
const REDIRECTION = /^(MOVED|ASK) (\d+) (.*):(\d+)$/;
/** Matches the refusals of a node that may have been replaced without knowing it. */
const MAY_BE_DEPOSED = /^(?:CLUSTERDOWN|NOREPLICAS|BUSY|LOADING|MISCONF) /;

/** Runs scripts on a topology. It repeats a script only after a reply that proves that the script did not run. */
export class RoutedConnection implements RedisConnection {
  readonly name: string;
  readonly keyPrefix: string;
  readonly #topology: Topology;
  readonly #subscriptions: Subscriptions;
  /** The key of the last script, if its node was unavailable or full. */
  #failedKey: string | undefined;

  constructor(topology: Topology, name: string, keyPrefix: string) {
    this.name = name;
    this.keyPrefix = keyPrefix;
    this.#topology = topology;
    this.#subscriptions = new Subscriptions(topology);
  }

  async run(
    script: Script,
    keys: readonly string[],
    args: readonly string[],
    renewal?: RenewalTerms,
    caller?: Caller,
  ): Promise<Reply> {
    const topology = this.#topology;
    let address = topology.addressOf(keys[0]);
    let asking = false;
    if (renewal?.overdue) topology.refresh();
    for (let attempt = 1; ; attempt++) {
      const link = renewal?.overdue
        ? topology.pool.spare(address, renewal.ttlMs / SPARES_PER_TTL)
        : topology.pool.get(address);
      const cached = attempt === 1 && link.scripts.has(script.sha);
      if (!cached) link.scripts.add(script.sha);
      // A failure of ASKING can be ignored, because the script then fails too or is redirected.
      if (asking) link.send(["ASKING"]).catch(() => {});
      try {
        const body = cached ? script.sha : script.source;
        const command = [cached ? "EVALSHA" : "EVAL", body, String(keys.length), ...keys, ...args];
        const wasPrimary = topology.isPrimary?.(address);
        const reply = await link.send(command, keys[0], renewal?.ctx, caller);
        // Neither a grant nor an expiry on a deposed primary says anything about the data of its successor.
        if (wasPrimary && !topology.isPrimary?.(address))
          throw outcomeUnknown(link.server, "it was replaced as the primary before it replied");
        this.#failedKey = undefined;
        return reply;
      } catch (error) {
        if (error instanceof WithdrawnError) throw error;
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
        const isCurrent = asking || address === topology.addressOf(keys[0]);
        if (isCurrent && (!link.isOpen || MAY_BE_DEPOSED.test(reply))) topology.refresh();
        if (!outlasts(error, false)) this.#failedKey = undefined;
        else if (script !== PROBE_WRITE) this.#failedKey = keys[0];
        // Like a password, a certificate that has never worked is a setup error, and one that stops working is not.
        const { message, cause } = error as Error;
        throw cause instanceof CertificateError ? authFailed(message, cause) : error;
      }
    }
  }

  async ping(): Promise<void> {
    const topology = this.#topology;
    try {
      if (this.#failedKey === undefined) await probeScripts(topology.pool.get(topology.addressOf()), this.keyPrefix);
      else await this.run(PROBE_WRITE, [probeKeyNear(this.#failedKey, this.keyPrefix)], []);
    } catch (error) {
      if (!outlasts(error, false) && !hasCode(error, "CLOSED")) return;
      if (this.#failedKey === undefined) topology.refresh();
      throw error;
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
