/**
 * Finds the server for a key. For URLs, Quorate does its own routing (`cluster.ts`, `sentinel.ts`), because the
 * libraries' routers do not report whether a failed command was sent.
 */

import { isTransient } from "../../../client/drivers/policy/failure-policy.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { closed } from "./errors.ts";
import type { Link } from "./link.ts";

/** How long to wait for one server before trying the next one in parallel. */
const STAGGER_MS = 250;

export interface Topology {
  /** The links to the data servers. */
  readonly pool: LinkPool;
  /**
   * Returns the last known address of the primary for `key`. Without a key, returns the address of a server that was
   * last known to be reachable.
   */
  addressOf(key?: string): string;
  /** Whether the server was a primary at the last lookup. Defined only if the topology follows failovers. */
  isPrimary?(address: string): boolean;
  /** Refreshes the addresses of the primaries in the background. Called after a command has failed. */
  refresh(): void;
  /** Records that a slot has moved. Defined only if the topology follows redirections. */
  moved?(slot: number, address: string): void;
  close(): void;
}

/** One link for each address, opened on demand. */
export class LinkPool {
  /** Opens a link that the caller owns. */
  readonly dial: (address: string) => Link;
  readonly #links = new Map<string, Link>();
  readonly #spares = new Map<string, { readonly link: Link; readonly openedAt: number }>();
  /** Every link with an open socket, including replaced ones that wait for a late response. */
  readonly #sockets = new Set<Link>();
  #closed = false;

  constructor(dial: (address: string) => Link) {
    this.dial = dial;
  }

  get(address: string): Link {
    const known = this.#links.get(address);
    if (known?.isOpen) return known;
    const link = this.#open(address);
    this.#links.set(address, link);
    return link;
  }

  /**
   * Returns a short-lived link for use while the main one does not respond. Callers share it until it is `maxAgeMs`
   * old, so the number of links does not depend on the number of callers.
   */
  spare(address: string, maxAgeMs: number): Link {
    const known = this.#spares.get(address);
    if (known?.link.isOpen && nodeClock.now() - known.openedAt < maxAgeMs) return known.link;
    const link = this.#open(address);
    link.closesWhenIdle = true;
    this.#spares.set(address, { link, openedAt: nodeClock.now() });
    return link;
  }

  close(): void {
    this.#closed = true;
    for (const link of this.#sockets) link.close();
  }

  #open(address: string): Link {
    if (this.#closed) throw closed();
    const link = outsideTrace(() => this.dial(address));
    this.#sockets.add(link);
    void link.ended.then(() => {
      this.#sockets.delete(link);
      if (this.#links.get(address) === link) this.#links.delete(address);
      if (this.#spares.get(address)?.link === link) this.#spares.delete(address);
    });
    return link;
  }
}

/** Returns the topology for a single server, or for an application's client that does its own routing. */
export function singleAddress(pool: LinkPool, address: string): Topology {
  return { pool, addressOf: () => address, refresh: () => {}, close: () => pool.close() };
}

/**
 * Tries the servers in order, starting the next after a failure or `STAGGER_MS`, and returns the first response. If all
 * fail, rejects with a permanent error if there is one, or else with the last error.
 */
export function firstResponse<T>(addresses: readonly string[], request: (address: string) => Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const remaining = [...addresses];
    const errors: Error[] = [];
    let timer: NodeJS.Timeout | undefined;
    const tryNext = (): void => {
      clearTimeout(timer);
      const address = remaining.shift();
      if (address === undefined) return;
      timer = setTimeout(tryNext, STAGGER_MS).unref();
      request(address).then(
        (response) => {
          remaining.length = 0;
          resolve(response);
        },
        (error: Error) => {
          if (errors.push(error) === addresses.length) reject(errors.find((one) => !isTransient(one)) ?? error);
          tryNext();
        },
      );
    };
    tryNext();
  });
}

/** Splits `host:port`. As in Redis's replies, an IPv6 host has no brackets. */
export function splitAddress(address: string): { readonly host: string; readonly port: number } {
  const colon = address.lastIndexOf(":");
  return { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) };
}

/** Returns a function that runs `lookUp` in the background, unless a lookup is already running. Errors are ignored. */
export function inBackground(lookUp: () => Promise<void>): () => void {
  let running = false;
  const finish = (): void => {
    running = false;
  };
  return () => {
    if (running) return;
    running = true;
    outsideTrace(() => lookUp()).then(finish, finish);
  };
}

/** Returns the distinct addresses, starting after `last`, so that a server with a stale view is not queried forever. */
export function rotated(addresses: readonly string[], last: string): string[] {
  const distinct = [...new Set(addresses)];
  const start = distinct.indexOf(last) + 1;
  return [...distinct.slice(start), ...distinct.slice(0, start)];
}
