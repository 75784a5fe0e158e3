import { LIMITS, type RemoteLimits } from "../client/connection/remote/options.ts";
import type { Store } from "../client/connection/store.ts";
import { isStandalone } from "../server/member/standalone.ts";
import { EMBEDDED_MEMBER } from "../server/member/thread/option-checks.ts";
import { checkOptions, type Spec } from "../shared/arguments/check.ts";
import * as is from "../shared/arguments/rules.ts";
import { EmbeddedStore } from "./embedded-store.ts";
import { MemberThread } from "./member-thread.ts";
import { type EmbeddedMemberOptions, memberOptions } from "./options.ts";

/** Options for an embedded member and for requests to it. */
export interface StartStoreOptions
  extends EmbeddedMemberOptions,
    Partial<Pick<RemoteLimits, "timeoutMs" | "watchBufferBytes">> {
  /** Aborts the startup. */
  readonly signal?: AbortSignal;
}

export const START_STORE: Spec<StartStoreOptions> = {
  ...EMBEDDED_MEMBER,
  ...is.SIGNAL,
  timeoutMs: LIMITS.timeoutMs,
  watchBufferBytes: LIMITS.watchBufferBytes,
};

/**
 * Runs a member in a worker thread of this process, and returns its store. Resolves once the member is running. Calls
 * wait for a leader until their timeout.
 *
 * @throws QuorateError INVALID_ARGUMENT naming the invalid option; `DATA_DIR` if the data directory is in use, belongs
 * to another member or is not writable; `DATA_CORRUPT`; `LISTEN` and `PEER_LISTEN` naming the address;
 * `CLUSTER_UNREACHABLE` if a joining member cannot reach any peer; `CONFIG`; ABORTED; `MEMBER_FAILED` for any other
 * failure
 * @example
 * ```ts
 * await using store = await startStore({ dataDir: "./data" });
 * ```
 */
export async function startStore(options: StartStoreOptions = {}): Promise<Store> {
  const { timeoutMs, watchBufferBytes, signal, ...embeddedOptions } = checkOptions("start", options, START_STORE);
  const limits = {
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(watchBufferBytes === undefined ? {} : { watchBufferBytes }),
  };
  const member = memberOptions(embeddedOptions);
  const thread = await MemberThread.start(member, signal);
  const store = new EmbeddedStore(thread, limits, isStandalone(member));
  try {
    await store.connected(signal === undefined ? {} : { signal });
    return store;
  } catch (error) {
    await store.close();
    throw error;
  }
}
