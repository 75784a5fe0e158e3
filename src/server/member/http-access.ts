/**
 * Implements `--cors` and `--host-whitelist`, which control the browser origins and host names that may use a client
 * port.
 */
import type { HttpExchange } from "../../shared/grpc/http-exchange.ts";
import type { MemberOptions } from "./member-options.ts";

export class HttpAccess {
  readonly #origins: ReadonlySet<string>;
  readonly #hosts: ReadonlySet<string>;

  constructor({ cors = [], hostWhitelist = [] }: Pick<MemberOptions, "cors" | "hostWhitelist"> = {}) {
    const setOf = (entries: readonly string[]): Set<string> =>
      new Set(entries.map((entry) => entry.trim().toLowerCase()).filter((entry) => entry !== ""));
    this.#origins = setOf(cors);
    this.#hosts = setOf(hostWhitelist.map(withoutBrackets));
  }

  /**
   * Returns the request's host name if it is not allowed, and null otherwise. An empty list or `*` allows every host.
   * TLS requests are always allowed, because the certificate already prevents DNS rebinding.
   */
  refusedHost(exchange: HttpExchange): string | null {
    if (this.#hosts.size === 0 || this.#hosts.has("*") || exchange.peer.isEncrypted === true) return null;
    const host = withoutBrackets((exchange.header("host") ?? "").replace(/:\d*$/, ""));
    return this.#hosts.has(host.toLowerCase()) ? null : host;
  }

  /**
   * Returns true if the origin is allowed. Unlike in etcd, an empty list allows no origin, because any web page could
   * otherwise write to a member on localhost.
   */
  allowsOrigin(origin: string): boolean {
    return this.#origins.has("*") || this.#origins.has(origin.toLowerCase());
  }

  setCorsHeaders(exchange: HttpExchange): void {
    if (this.#origins.size === 0) return;
    const origin = this.#origins.has("*") ? "*" : exchange.header("origin");
    if (origin !== "*") exchange.setHeader("Vary", "Origin");
    if (origin === null || !this.allowsOrigin(origin)) return;
    exchange.setHeader("Access-Control-Allow-Origin", origin);
    exchange.setHeader("Access-Control-Allow-Methods", "POST, GET, OPTIONS, PUT, DELETE");
    exchange.setHeader("Access-Control-Allow-Headers", "accept, content-type, authorization");
  }
}

function withoutBrackets(host: string): string {
  return host.replace(/^\[(.*)\]$/, "$1");
}
