import type { API } from "@platformatic/kafka";
import { unavailable } from "../../client/drivers/errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import { outsideTrace } from "../../shared/tracing/context.ts";
import { addressOf, type Broker, Link, type LinkOptions } from "./link.ts";
import { OverdueTimer } from "./overdue-timer.ts";
import type { Peer } from "./peer.ts";
import type { Versions } from "./versions.ts";

export { addressOf, type Broker };

/** How long `overlap` waits for a response before it repeats the request on a new connection. */
export const OVERDUE_MS = 4_000;

/**
 * Keeps one connection per broker, opened on demand. A broker serves a connection's requests one at a time, so requests
 * that block (fetch, join, produce) need their own instance of this class.
 */
export class Connections implements Disposable {
  readonly #peer: Peer;
  readonly #options: LinkOptions;
  readonly #links = new Map<string, Link>();
  /** The second connections of `overlap`. */
  readonly #spares = new Set<Link>();
  readonly #overdue = new OverdueTimer(nodeClock, OVERDUE_MS);
  #closed = false;

  constructor(peer: Peer, options: LinkOptions) {
    this.#peer = peer;
    this.#options = options;
  }

  /** Opens the connection if needed, and returns its protocol versions. */
  async connect(broker: Broker): Promise<Versions> {
    return await this.#whenReady(
      () => this.#link(broker),
      (_, versions) => versions,
    );
  }

  /**
   * Sends a request in the version of `api`, or the nearest that the broker supports. Resolves even if the response
   * contains error codes, because they apply to individual partitions.
   */
  async send<Args extends unknown[], Response>(
    broker: Broker,
    api: API<Args, Response>,
    ...args: NoInfer<Args>
  ): Promise<Response> {
    return await this.sendAs(broker, (versions) => versions.choose(api), ...args);
  }

  /** Like `send`, for a request whose encoding `build` derives from the connection's versions. */
  async sendAs<Args extends unknown[], Response>(
    broker: Broker,
    build: (versions: Versions) => API<Args, Response>,
    ...args: NoInfer<Args>
  ): Promise<Response> {
    return await this.#whenReady(
      () => this.#link(broker),
      (link, versions) => link.send(build(versions), ...args),
    );
  }

  /**
   * Like `sendAs`, for an idempotent request. If the response is overdue, the request is repeated on a new connection,
   * and the first outcome counts. A dead connection thus costs `OVERDUE_MS`, and a slow broker's response is still used.
   */
  async overlap<Args extends unknown[], Response>(
    broker: Broker,
    build: (versions: Versions) => API<Args, Response>,
    args: NoInfer<Args>,
    onOverdue?: () => void,
  ): Promise<Response> {
    const attempt = (choose: () => Link): Promise<Response> =>
      this.#whenReady(choose, (link, versions) => link.send(build(versions), ...args));
    let first: Link | undefined;
    const { promise, resolve, reject } = Promise.withResolvers<Response>();
    let spare: Link | undefined;
    const timer = this.#overdue.start(() => {
      if (this.#closed) return;
      onOverdue?.();
      const second = outsideTrace(() => new Link(this.#peer, broker, this.#options));
      spare = second;
      this.#spares.add(second);
      attempt(() => second).then((response) => {
        resolve(response);
        if (!this.#spares.has(second) || this.#links.get(addressOf(broker)) !== first) return;
        this.#spares.delete(second);
        this.#links.set(addressOf(broker), second);
        first?.close();
      }, reject);
    });
    attempt(() => (first = this.#link(broker))).then(resolve, reject);
    try {
      return await promise;
    } finally {
      timer.cancel();
      if (spare !== undefined && this.#spares.delete(spare)) spare.close();
    }
  }

  [Symbol.dispose](): void {
    this.#closed = true;
    for (const link of [...this.#links.values(), ...this.#spares]) link.close();
  }

  /** Uses a connection that is logged in. One that refuses a repeated login is replaced once, before anything is sent. */
  async #whenReady<T>(choose: () => Link, use: (link: Link, versions: Versions) => T | Promise<T>): Promise<T> {
    let link = choose();
    let versions: Versions;
    try {
      versions = await link.ready();
    } catch (error) {
      if (!link.isRenewalRefused) throw error;
      link = choose();
      versions = await link.ready();
    }
    return await use(link, versions);
  }

  #link(broker: Broker): Link {
    const address = addressOf(broker);
    if (this.#closed) throw unavailable(`the connection to ${address} was closed`);
    const known = this.#links.get(address);
    if (known?.isClosed === false) return known;
    const link = outsideTrace(() => new Link(this.#peer, broker, this.#options));
    this.#links.set(address, link);
    return link;
  }
}
