/** Resolves host names through the system resolver, with one lookup in flight for each name. */
import dns, { type LookupAddress, type LookupOptions } from "node:dns";
import type { LookupFunction } from "node:net";
import { nodeClock } from "./clock.ts";
import { SharedLookups } from "./shared-lookups.ts";

/** How long a member waits for a lookup before it dials the addresses that the name had last. */
const FALLBACK_MS = 250;

type Found = readonly [addresses: string | LookupAddress[], family: number];

let lookups: SharedLookups<Found> | undefined;

function lookUp(host: string, options: LookupOptions): Promise<Found> {
  lookups ??= new SharedLookups(nodeClock);
  return lookups.get(
    JSON.stringify([host, options]),
    () =>
      new Promise((resolve, reject) => {
        dns.lookup(host, options, (error, ...found) => (error ? reject(error) : resolve(found)));
      }),
  );
}

/** Returns the distinct IPv4 and IPv6 addresses of a host, in the resolver's order. */
export async function addressesOf(host: string): Promise<LookupAddress[]> {
  const [found] = await lookUp(host, { all: true });
  return [...new Map((found as LookupAddress[]).map((entry) => [entry.address, entry])).values()];
}

/** Replaces a socket's default `lookup`. */
export const sharedLookup: LookupFunction = (host, options, done) => {
  lookUp(host, options).then(
    (found) => process.nextTick(done, null, ...found),
    (error: Error) => process.nextTick(done, error, []),
  );
};

/** The addresses of another member. An outdated one is harmless, because the handshake identifies the member. */
export class PeerAddresses {
  #attempts = 0;
  #last: LookupAddress[] | null = null;

  /**
   * A `lookup` for sockets with `autoSelectFamily` that starts at a different address on each attempt. Node tries the
   * next address only when TCP fails, so an address that accepts connections and then hangs would otherwise be chosen
   * every time.
   */
  readonly lookup: LookupFunction = (host, _options, done) => {
    this.#resolve(host).then(
      (addresses) => {
        const first = this.#attempts++ % addresses.length;
        process.nextTick(done, null, [...addresses.slice(first), ...addresses.slice(0, first)]);
      },
      (error: Error) => process.nextTick(done, error, []),
    );
  };

  #resolve(host: string): Promise<LookupAddress[]> {
    return new Promise((resolve, reject) => {
      const last = this.#last;
      const fallback = last === null ? null : nodeClock.after(FALLBACK_MS, () => resolve(last));
      void addressesOf(host)
        .then((addresses) => {
          this.#last = addresses;
          resolve(addresses);
        }, reject)
        .finally(() => fallback?.cancel());
    });
  }
}
