/** State shared by all links of one transport. */
import type { Address, Clock, Logger, Network, Random } from "../../environment.ts";
import type { Checksum } from "./checksum.ts";
import type { LocalIdentity } from "./handshake.ts";
import type { TransportLimits } from "./limits.ts";

export interface TransportContext {
  readonly clock: Clock;
  readonly random: Random;
  readonly network: Network;
  readonly logger: Logger;
  readonly identity: LocalIdentity;
  /** The cluster's bootstrap ID, or 0n until it is known. It never changes after that. */
  bootstrapId: bigint;
  /** The addresses that this member advertises to its peers. */
  readonly advertised: readonly Address[];
  readonly limits: TransportLimits;
  readonly checksum: Checksum;
}

/** Traffic exchanged with one peer since the transport started, including frame headers and keepalives. */
export interface LinkTraffic {
  readonly sentFrames: number;
  readonly sentBytes: number;
  readonly receivedFrames: number;
  readonly receivedBytes: number;
}
