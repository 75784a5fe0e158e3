/** Starts a member in the real Node environment. Used by `quorate serve` and by applications that embed a member. */

import { resolve } from "node:path";
import { crc32 as zlibCrc32 } from "node:zlib";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { diskCapacity } from "../../shared/node/disk-capacity.ts";
import { nodeEnvironment } from "../../shared/node/environment.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { nullLogger } from "../../shared/node/logger.ts";
import { type MemoryLimits, memoryLimits } from "../../shared/node/memory-limit.ts";
import { engines } from "../consensus/engines.ts";
import { crc32 } from "../peers/checksum.ts";
import { assemble, type MemberDependencies, type RunningMember } from "./assemble.ts";
import { checkDataDirPath } from "./data-dir-path.ts";
import { GuardedDisk } from "./disk/guarded-disk.ts";
import { refuseEtcdData } from "./etcd-directory.ts";
import type { MemberOptions } from "./member-options.ts";
import { tuningForCapacity } from "./member-tuning.ts";
import { fitTuning } from "./memory-budget.ts";
import { startServer } from "./server.ts";
import { MEMBER } from "./thread/option-checks.ts";
import { openTlsContexts } from "./tls/contexts.ts";

/**
 * The minimum input size for zlib's CRC-32. For smaller inputs the call overhead outweighs the gain (measured at 20
 * bytes: 50 ns with zlib, 17 ns without).
 */
const ZLIB_MIN_BYTES = 200;

/**
 * Starts a cluster member in the current thread.
 *
 * @throws QuorateError if the options are invalid, the data directory is unusable or the cluster cannot be joined
 */
export async function startMember(options: MemberOptions): Promise<RunningMember> {
  options = checkOptions("startMember", options, MEMBER);
  return await startMemberWithServer(options, startServer);
}

/** Starts a member whose client server is created by `openServer`. */
export async function startMemberWithServer(
  options: MemberOptions,
  openServer: MemberDependencies["openServer"],
  {
    memory = memoryLimits(),
    keyReserveBytes = 0,
    hasFittedQuota = false,
    disk = new GuardedDisk(),
  }: {
    readonly memory?: MemoryLimits;
    readonly keyReserveBytes?: number;
    readonly hasFittedQuota?: boolean;
    readonly disk?: GuardedDisk;
  } = {},
): Promise<RunningMember> {
  checkDataDirPath(options.dataDir);
  if (options.allowOtherFiles !== true) refuseEtcdData(options.dataDir);
  const { logger = nullLogger } = options;
  const { clients, peerNetwork, [Symbol.dispose]: disposeTls } = await stayAlive(openTlsContexts(options, logger));
  const start = async (): Promise<RunningMember> => {
    const tuning = tuningForCapacity(await diskCapacity(resolve(options.dataDir)));
    return await assemble(options, {
      environment: { ...nodeEnvironment({ logger, network: peerNetwork }), disk },
      guardedDisk: disk,
      engines,
      openServer: (serverOptions) => openServer({ ...serverOptions, encryption: clients }),
      checksum: frameChecksum,
      tuning: fitTuning({ ...tuning, keyReserveBytes, hasFittedQuota }, memory, options.maxRequestBytes),
    });
  };
  try {
    const member = await stayAlive(start());
    member.replica.startProbes();
    return {
      ...member,
      stop: async (stopOptions) =>
        await stayAlive(
          member.stop(checkOptions("member.stop", stopOptions, { handOver: is.boolean })).finally(disposeTls),
        ),
    };
  } catch (error) {
    disposeTls();
    throw error;
  }
}

function frameChecksum(bytes: Uint8Array, seed: number): number {
  return bytes.length < ZLIB_MIN_BYTES ? crc32(bytes, seed) : zlibCrc32(bytes, seed);
}
