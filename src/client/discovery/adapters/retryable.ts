/** Decides whether an HTTP request is safe to retry. */

/** The idempotent HTTP methods (RFC 9110, section 9.2.2). */
const IDEMPOTENT = new Set(["GET", "HEAD", "OPTIONS", "TRACE", "PUT", "DELETE"]);
const IDEMPOTENCY_KEY = "idempotency-key";

/**
 * Returns true if the request has an idempotent method or an `Idempotency-Key` header.
 * @param headers in any form that undici accepts: an object, name-value pairs, or a flat list of alternating names and
 * values
 */
export function isIdempotent(method: string, headers: unknown): boolean {
  return IDEMPOTENT.has(method.toUpperCase()) || headerNames(headers).some((name) => name === IDEMPOTENCY_KEY);
}

function headerNames(headers: unknown): string[] {
  if (typeof headers !== "object" || headers === null) return [];
  if (!(Symbol.iterator in headers)) return Object.keys(headers).map((name) => name.toLowerCase());
  const entries = [...(headers as Iterable<unknown>)];
  const names = entries.every(Array.isArray) ? entries.map(([name]) => name as unknown) : entries.filter(hasEvenIndex);
  return names.map((name) => String(name).toLowerCase());
}

function hasEvenIndex(_entry: unknown, index: number): boolean {
  return index % 2 === 0;
}
