/**
 * Lets several processes use one data directory at once: one hosts the member, and the others attach over a Unix
 * socket, or a named pipe on Windows.
 *
 * When the host exits, another process takes over. A takeover is an ordinary reconnection of `RemoteStore`, whose
 * dialler may start the member first. Sessions and watches therefore survive it as they survive a server's restart, and
 * an idle process takes over too.
 */

import fs from "node:fs";
import { storeErrors } from "../client/connection/errors.ts";
import { ioFirstClock } from "../client/connection/io-first-clock.ts";
import { nodeDiagnostics } from "../client/connection/node-diagnostics.ts";
import { nodeIdentity } from "../client/connection/node-identity.ts";
import type { RemoteLimits, UserCredentials } from "../client/connection/remote/options.ts";
import { RemoteStore } from "../client/connection/remote/remote-store.ts";
import type { CallOptions } from "../client/connection/store.ts";
import { refuseEtcdData } from "../server/member/etcd-directory.ts";
import { readIdentityFile } from "../server/persistence/identity.ts";
import { nodeClock } from "../shared/node/clock.ts";
import { nodeDisk } from "../shared/node/disk.ts";
import { nodeRandom } from "../shared/node/random.ts";
import { holdProcess } from "../shared/node/real-timers.ts";
import { folderOf } from "./folder.ts";
import { type EmbeddedMemberOptions, memberOptions } from "./options.ts";
import { directoryError, SharedDialler } from "./shared-dialler.ts";
import type { StartStoreOptions } from "./start-store.ts";

type ClientOptions = Partial<RemoteLimits> & { readonly user?: UserCredentials };

/** The startup timeout in ms. It is long enough to recover a large data directory. */
const START_TIMEOUT_MS = 120_000;

/**
 * Options that shared mode rejects, because network listeners and peer connections would depend on which process is the
 * host.
 */
const NOT_SHAREABLE = [
  "initialCluster",
  "initialAdvertisePeerUrls",
  "listenPeerUrls",
  "listenClientUrls",
  "advertiseClientUrls",
  "listenMetricsUrls",
  "certFile",
  "keyFile",
  "trustedCaFile",
  "peerCertFile",
  "peerKeyFile",
  "peerTrustedCaFile",
  "phase2Quorum",
] as const;

export class SharedStore extends RemoteStore {
  /** The data directory with symbolic links resolved, because a link may point elsewhere by the time of a takeover. */
  readonly dataDir: string;
  readonly #dialler: SharedDialler;
  #failure: Error | null = null;
  #closing: Promise<void> | null = null;

  /**
   * Opens a directory whose private folder exists.
   * @param settings the member's options while this process hosts it, or null to use those of the last host
   */
  static async open(
    dataDir: string,
    settings: EmbeddedMemberOptions | null,
    options: ClientOptions,
    signal?: AbortSignal,
  ): Promise<SharedStore> {
    const store = new SharedStore(await fs.promises.realpath(dataDir), settings, options);
    const call: CallOptions = { timeoutMs: START_TIMEOUT_MS, ...(signal === undefined ? {} : { signal }) };
    try {
      await store.connected(call);
      return store;
    } catch (error) {
      await store.close();
      throw store.#failure ?? error;
    }
  }

  private constructor(dataDir: string, settings: EmbeddedMemberOptions | null, options: ClientOptions) {
    const dialler = new SharedDialler(dataDir, settings);
    super({
      ...options,
      // Use a short backoff, because local connection attempts are cheap and the delay between them adds to the
      // takeover time.
      firstBackOffMs: 20,
      longestBackOffMs: 100,
      diallers: [dialler],
      clock: ioFirstClock(nodeClock, () => true),
      random: nodeRandom(),
      diagnostics: nodeDiagnostics,
      identity: nodeIdentity(),
      serverName: dialler.endpoint,
      busy: holdProcess(),
    });
    this.dataDir = dataDir;
    this.#dialler = dialler;
    dialler.onFailed = (reason) => {
      if (this.#closing !== null) return;
      this.#failure = reason;
      this.fail(reason);
      this.#closing = dialler.close();
    };
  }

  override close(): Promise<void> {
    this.#closing ??= super.close().then(() => this.#dialler.close());
    return this.#closing;
  }
}

/** Implements `startStore` for `shared: true`. The caller has already checked the options' types. */
export async function startSharedStore(options: StartStoreOptions): Promise<SharedStore> {
  const { timeoutMs, watchBufferBytes, signal, ...settings } = options;
  assertShareable(settings);
  const { dataDir } = memberOptions(settings);
  if (signal?.aborted === true) throw storeErrors.aborted("start", signal.reason);
  const limits = {
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(watchBufferBytes === undefined ? {} : { watchBufferBytes }),
  };
  let store: SharedStore | undefined;
  try {
    if (settings.allowOtherFiles !== true) refuseEtcdData(dataDir);
    await nodeDisk.makeDirectory(folderOf(dataDir));
    store = await SharedStore.open(dataDir, settings, limits, signal);
    if (settings.engine !== undefined) await assertEngine(dataDir, settings.engine);
    return store;
  } catch (error) {
    await store?.close();
    throw directoryError(dataDir, error);
  }
}

function assertShareable(settings: EmbeddedMemberOptions): void {
  const given = NOT_SHAREABLE.filter((name) => [settings[name] ?? []].flat().length > 0);
  if (given.length === 0) return;
  throw storeErrors.invalidArgument(
    `start: ${given.join(", ")} cannot be combined with shared: true, which runs one member without network listeners: remove one or the other, or run quorate serve and use connect()`,
  );
}

/**
 * Checks that the directory uses `engine`. An attached process would otherwise detect a mismatch only when it takes
 * over.
 */
async function assertEngine(dataDir: string, engine: string): Promise<void> {
  const identity = await readIdentityFile(nodeDisk, dataDir);
  if (typeof identity === "string" || identity.engine.startsWith(engine)) return;
  throw storeErrors.invalidArgument(
    `start: engine is "${engine}", but ${dataDir} was created with "${identity.engine}": omit engine`,
  );
}
