import { describe } from "../../../../shared/arguments/describe.ts";
import { misconfigured } from "./errors.ts";
import { firstResponse, inBackground, type LinkPool, rotated, type Topology } from "./topology.ts";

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

/**
 * Follows the primary that one sentinel reports. Switches to the next sentinel if the sentinel or the primary fails.
 */
export async function discoverPrimary(pool: LinkPool, sentinels: SentinelGroup): Promise<Topology> {
  let primary = "";
  let source = "";
  let failed = true;

  const lookUp = async (): Promise<void> => {
    const others = rotated(sentinels.addresses, source);
    const order = failed ? others : [...new Set([source, ...others])];
    failed = false;
    [source, primary] = await firstResponse(order, async (address) => {
      const link = sentinels.pool.get(address);
      const reply = await link.read("SENTINEL", "GET-MASTER-ADDR-BY-NAME", sentinels.name);
      if (Array.isArray(reply)) return [address, reply.join(":")] as const;
      throw misconfigured(
        `${link.server} monitors no primary named ${describe(sentinels.name)}; SENTINEL MASTERS lists the names`,
      );
    });
  };

  await lookUp();
  const poll = inBackground(lookUp);
  const timer = setInterval(poll, POLL_MS).unref();
  return {
    pool,
    addressOf: () => primary,
    refresh() {
      failed = true;
      poll();
    },
    close() {
      clearInterval(timer);
      sentinels.pool.close();
      pool.close();
    },
  };
}
