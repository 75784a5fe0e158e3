/** What the HTTP adapters need to know about a request: where it goes, its hash key, and whether it is idempotent. */
import { endpointOf, type Instance } from "../registry/instance.ts";

/** The idempotent HTTP methods (RFC 9110, section 9.2.2). */
const IDEMPOTENT = new Set(["GET", "HEAD", "OPTIONS", "TRACE", "PUT", "DELETE"]);
const IDEMPOTENCY_KEY = "idempotency-key";

/** Returns true if the request has an idempotent method or an `Idempotency-Key` header. */
export function isIdempotent(method: string, headers: unknown): boolean {
  return IDEMPOTENT.has(method.toUpperCase()) || headerOf(headers, IDEMPOTENCY_KEY) !== undefined;
}

/**
 * @param headers in any form that undici accepts: an object, name-value pairs, or a flat list of alternating names and
 * values. An iterator is not searched, because that would consume it.
 */
export function headerOf(headers: unknown, name: string | undefined): string | undefined {
  if (
    name === undefined ||
    typeof headers !== "object" ||
    headers === null ||
    (Symbol.iterator in headers && "next" in headers)
  )
    return undefined;
  const entries: unknown[] = Symbol.iterator in headers ? [...(headers as Iterable<unknown>)] : Object.entries(headers);
  const flat = (entries.every(Array.isArray) ? entries.flat() : entries) as (string | string[] | undefined)[];
  const index = flat.findIndex((entry, n) => n % 2 === 0 && String(entry).toLowerCase() === name.toLowerCase());
  return index < 0 ? undefined : flat[index + 1]?.toString();
}

/** @throws Error like that of a failed connection, so that the call goes to another instance, if no URL has that address */
export function urlAt(instance: Instance, url: URL): URL {
  const { service, id, address, port } = instance;
  // The setters of `URL` ignore or shorten an invalid host, which would send the call to another one.
  const origin = URL.parse(`${url.protocol}//${endpointOf(instance)}/`);
  if (origin === null || /[@?#\\/]/.test(address)) {
    const message = `instance ${JSON.stringify(id)} of service ${JSON.stringify(service)} has the address ${JSON.stringify(address)}, which a URL cannot hold: register an IP address or a host name, without a port or zone index`;
    throw Object.assign(new Error(message), { code: "EADDRNOTAVAIL", syscall: "connect" });
  }
  return Object.assign(new URL(url), { hostname: origin.hostname, port: String(port) });
}
