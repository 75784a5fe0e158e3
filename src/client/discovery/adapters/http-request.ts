/** What the HTTP adapters need to know about a request: where it goes, its hash key, and whether it is idempotent. */
import type { Instance } from "../registry/instance.ts";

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

export function urlAt({ address, port }: Instance, url: URL): URL {
  const target = new URL(url);
  target.hostname = address.includes(":") ? `[${address}]` : address;
  target.port = String(port);
  return target;
}
