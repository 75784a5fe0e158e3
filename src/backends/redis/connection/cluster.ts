import { unavailable } from "../../../client/drivers/errors.ts";
import { SLOT_COUNT, slotOf } from "./slot.ts";
import { firstResponse, inBackground, type LinkPool, rotated, splitAddress, type Topology } from "./topology.ts";

type ClusterNode = readonly [host: string | null, port: number];
/** An entry of `CLUSTER SLOTS`. */
type SlotRange = readonly [first: number, last: number, primary: ClusterNode, ...replicas: ClusterNode[]];

/**
 * Reads the slot map of a Redis Cluster, and returns a topology that reads it again after a `MOVED` redirection or a
 * failure.
 */
export async function discoverCluster(pool: LinkPool, seeds: readonly string[]): Promise<Topology> {
  const owners = Array.from<string | undefined>({ length: SLOT_COUNT });
  let nodes: readonly string[] = [];
  let primaries = new Set<string>();
  let source = "";

  const lookUp = async (): Promise<void> => {
    const response = await firstResponse(rotated([...seeds, ...nodes], source), async (address) => {
      const link = pool.get(address);
      const ranges = (await link.read("CLUSTER", "SLOTS")) as readonly SlotRange[];
      if (ranges.length === 0) throw unavailable(`${link.server} knows no hash slots; create the cluster first`);
      return { address, ranges };
    });
    source = response.address;
    const addressOf = ([host, port]: ClusterNode): string => announcedAddress(host, port, source);
    nodes = response.ranges.flatMap(([, , ...members]) => members.map(addressOf));
    primaries = new Set(response.ranges.map(([, , primary]) => addressOf(primary)));
    for (const [first, last, primary] of response.ranges) owners.fill(addressOf(primary), first, last + 1);
  };

  await lookUp();
  const refresh = inBackground(lookUp);
  return {
    pool,
    addressOf: (key) => (key === undefined ? source : (owners[slotOf(key)] ?? source)),
    isPrimary: (address) => primaries.has(address),
    refresh,
    moved(slot, address) {
      owners[slot] = address;
      refresh();
    },
    close: () => pool.close(),
  };
}

/** Returns a node's address. If the node is announced without a host, it has the same host as the announcing node. */
export function announcedAddress(host: string | null | undefined, port: number, announcer: string): string {
  return `${host || splitAddress(announcer).host}:${port}`;
}
