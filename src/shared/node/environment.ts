/**
 * Implements the interfaces of the top-level `environment.ts` (clock, randomness, disk and network) for Node.
 *
 * It provides only the guarantees that those interfaces state. It must not interpret the bytes that it carries: formats
 * belong to `server/persistence/` and `server/peers/`.
 */
import type { Environment, Logger, Network } from "../../environment.ts";
import { nodeClock } from "./clock.ts";
import { nodeDisk } from "./disk.ts";
import { nullLogger } from "./logger.ts";
import { nodeNetwork } from "./network.ts";
import { nodeRandom } from "./random.ts";

export interface NodeEnvironmentOptions {
  /** Receives log lines. By default they are discarded. */
  readonly logger?: Logger;
  /** Connections to other members. Default: plaintext. */
  readonly network?: Network;
}

/** The environment of a member that runs on a real machine. */
export function nodeEnvironment(options: NodeEnvironmentOptions = {}): Environment {
  return {
    clock: nodeClock,
    random: nodeRandom(),
    disk: nodeDisk,
    network: options.network ?? nodeNetwork,
    logger: options.logger ?? nullLogger,
    cpuMs,
  };
}

function cpuMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}
