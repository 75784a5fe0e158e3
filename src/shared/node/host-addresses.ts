/**
 * Resolves host names through the system resolver. Nothing is cached, so every connection attempt sees current records.
 */
import dns, { type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";

/** Returns the distinct IPv4 and IPv6 addresses of a host, in the resolver's order. */
export function addressesOf(host: string): Promise<LookupAddress[]> {
  return new Promise((resolve, reject) => {
    dns.lookup(host, { all: true }, (error, found) => {
      if (error) reject(error);
      else resolve([...new Map(found.map((entry) => [entry.address, entry])).values()]);
    });
  });
}

/**
 * Returns a `lookup` for sockets with `autoSelectFamily` that starts at a different address on each attempt. Node tries
 * the next address only when TCP fails, so an address that accepts connections and then hangs would otherwise be chosen
 * every time.
 */
export function rotatedLookup(attempt: number): LookupFunction {
  return (host, _options, done) => {
    dns.lookup(host, { all: true }, (error, addresses) => {
      if (error) return done(error, []);
      const first = attempt % addresses.length;
      done(null, [...addresses.slice(first), ...addresses.slice(0, first)]);
    });
  };
}
