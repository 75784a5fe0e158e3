/**
 * Performs the DNS lookups for bootstrap: reads the SRV records of `--discovery-srv`, and matches different peer URLs
 * that resolve to the same address.
 */
import dns from "node:dns/promises";
import type { InitialMember } from "../../server/member/bootstrap.ts";
import { oneLine, usageError } from "../failure.ts";
import { hostPort, parseUrls } from "../urls.ts";

export async function allResolve(urls: readonly string[]): Promise<boolean> {
  return (await Promise.all(urls.map(addressesOf))).every((addresses) => addresses.length > 0);
}

/** Whether two URLs have the same scheme and port, and their hosts share an address. */
async function isSameAddress(a: string, b: string): Promise<boolean> {
  if (a === b) return true;
  if (a.split(":")[0] !== b.split(":")[0] || hostPort(a).port !== hostPort(b).port) return false;
  const [first, second] = await Promise.all([addressesOf(a), addressesOf(b)]);
  return first.some((address) => second.includes(address));
}

async function addressesOf(url: string): Promise<string[]> {
  const found = await dns.lookup(hostPort(url).host, { all: true }).catch(() => []);
  return found.map(({ address }) => address);
}

/** Returns the `candidates` that have the same scheme, port and resolved address as one of `urls`. */
export async function matchingUrls(candidates: readonly string[], urls: readonly string[]): Promise<string[]> {
  if (urls.every((url) => candidates.includes(url))) return [...urls];
  const matches = await Promise.all(candidates.map((one) => Promise.all(urls.map((url) => isSameAddress(one, url)))));
  return candidates.filter((_, at) => matches[at]?.includes(true));
}

/**
 * Returns one member per SRV record. Other members are named by their URL until they publish their names.
 * @throws usageError if a lookup fails, or unless exactly one record points to `self`
 */
export async function membersFromSrv(domain: string, suffix: string, self: InitialMember): Promise<InitialMember[]> {
  const recordName = (service: string): string => `_${service}${suffix === "" ? "" : `-${suffix}`}._tcp.${domain}`;
  const [secure, plain] = [recordName("etcd-server-ssl"), recordName("etcd-server")];
  const urls = [...new Set((await Promise.all([srvUrls("https", secure), srvUrls("http", plain)])).flat())].sort();
  const own = await matchingUrls(urls, self.peerUrls);
  if (own.length !== 1) {
    throw usageError(
      `--discovery-srv: exactly one SRV record of ${secure} or ${plain} must point to ${self.peerUrls.join(",")}, ` +
        `but they list ${urls.join(",") || "nothing"}: correct the records or --initial-advertise-peer-urls`,
    );
  }
  return urls.map((url) => ({ name: own.includes(url) ? self.name : url, peerUrls: [url] }));
}

async function srvUrls(scheme: string, record: string): Promise<string[]> {
  const found = await dns.resolveSrv(record).catch((error: NodeJS.ErrnoException) => {
    if (error.code === "ENOTFOUND" || error.code === "ENODATA") return [];
    // Fail on any other error: with a partial list, this member would bootstrap a different cluster than the others.
    throw usageError(`--discovery-srv: cannot look up ${record}: ${oneLine(error)}; check the DNS server`);
  });
  return found.flatMap(({ name, port }) => parseUrls(record, `${scheme}://${name.replace(/\.$/, "")}:${port}`));
}
