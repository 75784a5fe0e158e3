import { dataDirOf, type EmbeddedMemberOptions, memberOptions } from "../embedded/options.ts";
import { START_STORE, type StartStoreOptions, startStore } from "../embedded/start-store.ts";
import type { RunningMember } from "../server/member/assemble.ts";
import type { MemberOptions } from "../server/member/member-options.ts";
import { isStandalone } from "../server/member/standalone.ts";
import { EMBEDDED_MEMBER, MEMBER } from "../server/member/thread/option-checks.ts";
import { checkOptions, pick, type Spec } from "../shared/arguments/check.ts";
import { loggerForDataDir } from "../shared/arguments/data-dir-logger.ts";
import * as is from "../shared/arguments/rules.ts";
import { throwWithoutKeyText } from "../shared/arguments/secret-text.ts";
import { storeFilesIn } from "./local-files.ts";
import { QUORATE, Quorate, type QuorateOptions } from "./quorate.ts";

/** Options for `start`: the embedded member's settings and the client's defaults. */
export interface StartOptions extends StartStoreOptions, QuorateOptions {
  /**
   * Lets several processes of one user on one machine open the same `dataDir`. One hosts the member, the others attach
   * over a Unix socket, and one of them takes over when the host exits. Set it in every process. It cannot be combined
   * with cluster, listener or TLS options. Default: false.
   *
   * - The socket is in `dataDir/lock-shared`, with mode 0700. All processes must run as that folder's owner.
   *   Windows uses a named pipe, whose key is in `.quorate-pipes` in the user's profile.
   * - The endpoint in `q.status()` starts with `embedded:` in the host, and with `shared:` elsewhere. Even an idle
   *   process takes over.
   * - A host that closes or exits gives the writes that it has received 500 ms to finish; later ones go to the next
   *   host. If a key-value write takes longer, or the host is killed, it can reject with `OUTCOME_UNKNOWN`.
   * - The current host's limits, such as `quotaBackendBytes`, apply. A CLI command with `--data-dir` that becomes the
   *   host uses the last host's limits. It never creates a data directory.
   * - `q.files` defaults to `dataDir/files` in every process. Pass that folder as `--storage` to `quorate files`.
   */
  readonly shared?: boolean;
}

const START: Spec<StartOptions> = { ...START_STORE, ...QUORATE, logger: is.logger, shared: is.boolean };

/**
 * Starts a cluster member in a worker thread and returns a client for it, with the same API as `connect`. It needs no
 * separate server and opens no port by default.
 *
 * Data is stored durably in `dataDir`. The member has its own event loop, so it keeps its leadership and serves other
 * clients while the application's loop is blocked. To form a cluster, pass the same `initialCluster` in each process.
 * `close()` transfers leadership and stops the thread. An idle member does not keep the process alive, and exiting
 * without `close()` loses no acknowledged write.
 *
 * On a full disk, `start` waits 5 s for space for the member's first write, then rejects with `DISK_FULL`. Free space
 * and call it again.
 *
 * @throws QuorateError `INVALID_ARGUMENT` naming the invalid option; `DATA_DIR` if the data directory is in use, belongs
 *   to another member or is not writable; `DATA_CORRUPT`; `DISK_FULL`; `LISTEN` or `PEER_LISTEN` naming the address;
 *   `CLUSTER_UNREACHABLE` if a joining member reaches no peer; `CONFIG`; `ABORTED`; `MEMBER_FAILED` for any other failure
 * @example
 * ```ts
 * await using q = await start({ dataDir: "./data" });
 * await q.kv.put("config/rate", "100");
 * ```
 * @example
 * ```ts
 * // The same program in three processes, each with its own name.
 * await using q = await start({
 *   name: process.env.NAME,
 *   initialCluster: [
 *     { name: "a", peerUrls: ["http://10.0.0.1:2380"] },
 *     { name: "b", peerUrls: ["http://10.0.0.2:2380"] },
 *     { name: "c", peerUrls: ["http://10.0.0.3:2380"] },
 *   ],
 * });
 * await q.election("scheduler").campaign(`pid ${process.pid}`);
 * ```
 */
export async function start(options: StartOptions = {}): Promise<Quorate> {
  const checked = checkOptions("start", options, START);
  if (checked.shared === true) {
    // Resolve the data directory now, because the working directory may change while the module below loads.
    const settings = { ...pick<StartStoreOptions>(checked, START_STORE), dataDir: dataDirOf(checked) };
    const { startSharedStore } = await import("../embedded/shared-store.ts");
    const shared = await startSharedStore(settings).catch(throwWithoutKeyText);
    storeFilesIn(shared.dataDir, shared);
    return new Quorate(shared, pick(checked, QUORATE));
  }
  const member = memberOptions(pick<EmbeddedMemberOptions>(checked, EMBEDDED_MEMBER));
  const store = await startStore(pick(checked, START_STORE)).catch(throwWithoutKeyText);
  // Other members could not read files on this member's disk.
  if (isStandalone(member)) storeFilesIn(member.dataDir, store);
  return new Quorate(store, pick(checked, QUORATE));
}

/**
 * Starts a cluster member on the calling thread, as `quorate serve` does, without creating a client.
 *
 * @throws QuorateError naming the problem with the options, the data directory or the cluster
 */
export async function startMember(options: MemberOptions): Promise<RunningMember> {
  // Checking copies the options, so the caller may reuse its object while the server loads.
  const checked = checkOptions("startMember", options, MEMBER);
  const server = await import("../server/member/member.ts");
  const logger = checked.logger && loggerForDataDir(checked.dataDir, checked.logger);
  return await server.startMember({ ...checked, ...(logger && { logger }) }).catch(throwWithoutKeyText);
}
