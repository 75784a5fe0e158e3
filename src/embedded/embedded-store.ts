import type { Channel, Dialler } from "../client/connection/channel.ts";
import { storeErrors } from "../client/connection/errors.ts";
import { ioFirstClock } from "../client/connection/io-first-clock.ts";
import { nodeDiagnostics } from "../client/connection/node-diagnostics.ts";
import { nodeIdentity } from "../client/connection/node-identity.ts";
import type { RemoteLimits } from "../client/connection/remote/options.ts";
import { RemoteStore } from "../client/connection/remote/remote-store.ts";
import type { PrivateSessions } from "../client/connection/store.ts";
import type { QuorateError } from "../errors.ts";
import { hideKeyText } from "../shared/arguments/secret-text.ts";
import { nodeClock } from "../shared/node/clock.ts";
import { nodeRandom } from "../shared/node/random.ts";
import { privateSessionId } from "../shared/wire/private-session.ts";
import type { MemberThread } from "./member-thread.ts";
import { PortChannel } from "./port-channel.ts";

/**
 * A store backed by a member in this process. It gives the same guarantees as a remote store, over one channel that
 * lasts as long as the member. If the member fails, the store fails with the same reason.
 */
export class EmbeddedStore extends RemoteStore {
  readonly privateSessions?: PrivateSessions;
  readonly #endListeners = new Set<(cause: QuorateError) => void>();
  readonly #thread: MemberThread;
  readonly #channel: PortChannel;
  #closing: Promise<void> | null = null;

  /** @throws QuorateError INVALID_ARGUMENT naming the invalid option */
  constructor(thread: MemberThread, limits: Partial<RemoteLimits>, isStandalone: boolean) {
    const port = thread.calls;
    const channel = new PortChannel(`embedded:${hideKeyText(thread.dataDir)}`, port, nodeClock);
    port.unref();
    super({
      diagnostics: nodeDiagnostics,
      identity: nodeIdentity(),
      ...limits,
      diallers: [diallerOf(channel)],
      clock: ioFirstClock(nodeClock, () => channel.poll()),
      random: nodeRandom(),
      serverName: channel.endpoint,
      busy: (isBusy) => (isBusy ? port.ref() : port.unref()),
    });
    this.#thread = thread;
    this.#channel = channel;
    if (isStandalone) {
      this.privateSessions = {
        newId: () => privateSessionId(this.random.uint32()),
        onEnd: (listener) => {
          this.#endListeners.add(listener);
          return () => void this.#endListeners.delete(listener);
        },
      };
    }
    thread.onFailed((reason) => {
      this.fail(reason);
      channel.fail(reason);
      this.#endSessions(reason);
    });
  }

  override close(): Promise<void> {
    this.#closing ??= (async () => {
      await super.close();
      this.#channel.close();
      this.#endSessions(null);
      await this.#thread.stop();
    })();
    return this.#closing;
  }

  /** The next `start` on the directory frees the sessions' locks, so their holders must not wait for the TTL to find out. */
  #endSessions(reason: Error | null): void {
    for (const listener of this.#endListeners) listener(storeErrors.closed("session", reason));
  }
}

function diallerOf(channel: Channel): Dialler {
  return {
    endpoint: channel.endpoint,
    dial: async (_timeoutMs, signal) => {
      if (signal?.aborted === true) throw new Error("the connection attempt was aborted");
      return channel;
    },
  };
}
