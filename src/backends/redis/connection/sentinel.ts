import { describe } from "../../../shared/arguments/describe.ts";
import { sleep } from "../../../shared/node/clock.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { misconfigured } from "./errors.ts";
import type { Link } from "./link.ts";
import { firstResponse, inBackground, type LinkPool, type Topology } from "./topology.ts";

/**
 * The interval for polling Sentinel. A replaced primary accepts writes until Sentinel demotes it, so waiting for an
 * error is not enough.
 */
const POLL_MS = 500;

export interface SentinelGroup {
  readonly pool: LinkPool;
  readonly addresses: readonly string[];
  /** The name under which the sentinels monitor the primary. */
  readonly name: string;
}

/** What one sentinel last reported. */
interface Report {
  readonly primary: string;
  /** The configuration epoch, which each failover raises. 0 if it is unknown. */
  readonly epoch: number;
  isReachable: boolean;
}

/**
 * Polls every sentinel, because one that is cut off keeps reporting a deposed primary. Follows the report with the
 * highest epoch, as sentinels do among themselves, or else the most common one.
 */
export async function discoverPrimary(pool: LinkPool, sentinels: SentinelGroup): Promise<Topology> {
  const addresses = [...new Set(sentinels.addresses)];
  const reports = new Map<string, Report>();
  let primary = "";

  /** @param tie whether to stay with the current primary if another has equal support */
  const choose = (tie: "stay" | "leave"): void => {
    const all = [...reports.values()];
    const support = (report: Report): number =>
      all.filter((other) => other.isReachable && other.primary === report.primary).length +
      ((report.primary === primary) === (tie === "stay") ? 0.5 : 0);
    primary = all.toSorted((a, b) => b.epoch - a.epoch || support(b) - support(a))[0]?.primary ?? primary;
  };

  const ask = async (address: string): Promise<void> => {
    const last = reports.get(address);
    try {
      const link = sentinels.pool.get(address);
      let reported = await readPrimary(link, sentinels.name);
      let epoch = last?.epoch ?? 0;
      const isSettled = last !== undefined && [...reports.values()].every((other) => other.primary === reported);
      if (addresses.length > 1 && !isSettled) {
        // In this order, a new epoch is never attributed to the previous primary.
        [epoch, reported] = await Promise.all([readEpoch(link, sentinels.name), readPrimary(link, sentinels.name)]);
      }
      reports.set(address, { primary: reported, epoch, isReachable: true });
      choose("stay");
    } catch (error) {
      if (last !== undefined) last.isReachable = false;
      throw error;
    }
  };

  const requests = new Map(addresses.map((address) => [address, ask(address)]));
  const settled = Promise.allSettled(requests.values());
  await firstResponse(addresses, async (address) => await requests.get(address));
  await Promise.race([settled, sleep(POLL_MS, { ref: false })]);

  const polls = addresses.map((address) => inBackground(() => ask(address)));
  const pollAll = (): void => {
    for (const poll of polls) poll();
  };
  const timer = outsideTrace(() => setInterval(pollAll, POLL_MS)).unref();
  return {
    pool,
    addressOf: () => primary,
    isPrimary: (address) => address === primary,
    refresh() {
      // The epoch of an unreachable sentinel counts only while the primary works: new sentinels start again at 0.
      for (const [address, { isReachable }] of reports) if (!isReachable) reports.delete(address);
      choose("leave");
      pollAll();
    },
    close() {
      clearInterval(timer);
      sentinels.pool.close();
      pool.close();
    },
  };
}

async function readPrimary(link: Link, name: string): Promise<string> {
  const reply = await link.read("SENTINEL", "GET-MASTER-ADDR-BY-NAME", name);
  if (Array.isArray(reply)) return reply.join(":");
  throw misconfigured(`${link.server} monitors no primary named ${describe(name)}; SENTINEL MASTERS lists the names`);
}

/** Returns 0 if the sentinel refuses, because the ACL need not allow this command. */
async function readEpoch(link: Link, name: string): Promise<number> {
  const fields = await link.read("SENTINEL", "MASTER", name).catch(() => null);
  return Array.isArray(fields) ? Number(fields[fields.lastIndexOf("config-epoch") + 1]) || 0 : 0;
}
