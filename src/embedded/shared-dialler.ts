import { CallFailure, type Channel, type Dialler } from "../client/connection/channel.ts";
import { dialPath } from "../client/connection/grpc/grpc-dialler.ts";
import { unavailable } from "../client/connection/no-response.ts";
import { QuorateError } from "../errors.ts";
import { asError, isBusy, wrongDirectory } from "../server/persistence/errors.ts";
import { hideKeyText } from "../shared/arguments/secret-text.ts";
import { nodeClock, sleep } from "../shared/node/clock.ts";
import { ForeignClaim, hasCode, UnreachableOwner } from "../shared/node/lock/errors.ts";
import { usesPipes } from "../shared/node/pipe/key-file.ts";
import { PIPE_READ_ONLY, readPipeKey, verifyPipe } from "../shared/node/pipe/private-pipe.ts";
import { publishedPath, socketAddress } from "./folder.ts";
import { type Host, tryHosting } from "./host.ts";
import type { EmbeddedMemberOptions } from "./options.ts";
import { PortChannel } from "./port-channel.ts";

const RETRY_MS = 25;

/** Connects to the host of a shared data directory, or becomes the host if there is none. */
export class SharedDialler implements Dialler {
  /** The endpoint that `q.status()` shows. It changes when this process becomes the host. */
  endpoint: string;
  /** Called when this process can neither attach nor host, or its member has failed. */
  onFailed: (reason: QuorateError) => void = () => undefined;
  readonly #dataDir: string;
  readonly #settings: EmbeddedMemberOptions | null;
  readonly #closing = new AbortController();
  #host: Promise<Host | null> = Promise.resolve(null);
  #hasConnected = false;

  /** @param settings the member's options if this process becomes the host, or null to use those of the last host */
  constructor(dataDir: string, settings: EmbeddedMemberOptions | null) {
    this.endpoint = `shared:${hideKeyText(dataDir)}`;
    this.#dataDir = dataDir;
    this.#settings = settings;
  }

  /**
   * Makes one attempt to connect. The store is responsible for retries. `timeoutMs` does not apply to starting the
   * member, which takes longer with more data.
   */
  async dial(timeoutMs: number, signal?: AbortSignal): Promise<Channel> {
    try {
      const channel = await dialHost(this.#dataDir, timeoutMs, signal).catch(async (error: unknown) => {
        const own = error instanceof CallFailure ? await this.#takeOver() : null;
        if (own !== null) return own;
        // A process that has been attached waits instead, because the elevated host may be a short CLI command.
        const { cause, message } = asError(error);
        throw !this.#hasConnected && hasCode(cause, [PIPE_READ_ONLY]) ? wrongDirectory(message, cause) : error;
      });
      this.#hasConnected = true;
      return channel;
    } catch (error) {
      const isTemporary = error instanceof CallFailure || (this.#hasConnected && isTransient(error));
      if (!isTemporary) this.onFailed(directoryError(this.#dataDir, error));
      throw error;
    }
  }

  async close(): Promise<void> {
    this.#closing.abort();
    await (await this.#host.catch(() => null))?.stop();
  }

  async #takeOver(): Promise<Channel | null> {
    if (this.#closing.signal.aborted) return null;
    this.#host = tryHosting(this.#dataDir, this.#settings, this.#closing.signal);
    const host = await this.#host;
    if (host === null) return null;
    const { thread } = host;
    this.endpoint = `embedded:${hideKeyText(this.#dataDir)}`;
    const channel = new PortChannel(this.endpoint, thread.calls, nodeClock);
    thread.calls.unref();
    thread.onFailed((reason) => {
      this.onFailed(reason);
      channel.fail(reason);
    });
    return channel;
  }
}

/**
 * Returns true for errors that may clear on a retry: another process, such as an offline backup, opened the directory
 * while it had no host, or file descriptors or disk space ran out.
 */
function isTransient(error: unknown): boolean {
  const { code = "", cause }: NodeJS.ErrnoException = asError(error);
  return (
    ["EBUSY", "EMFILE", "ENFILE", "DISK_FULL", "ENOSPC", "EDQUOT"].includes(code) ||
    (cause !== undefined && isTransient(cause))
  );
}

/** @throws CallFailure if no host responds */
export async function dialHost(dataDir: string, timeoutMs: number, signal?: AbortSignal): Promise<Channel> {
  const address = await socketAddress(dataDir);
  // Use the largest possible response limit, because an embedded member does not limit the response size either.
  const options = { maxResponseBytes: 2 ** 31 - 1 };
  const name = `shared:${hideKeyText(dataDir)}`;
  if (usesPipes()) {
    const key = await readPipeKey(address.path);
    if (key !== null) return dialPath(key.path, name, options, timeoutMs, signal, (socket) => verifyPipe(socket, key));
    // A failure without a cause would stand for a host that does not respond.
    const cause = new Error(`no host has written ${address.path}`);
    throw unavailable(name, cause.message, false, cause);
  }
  const dial = (path: string): Promise<Channel> => dialPath(path, name, options, timeoutMs, signal);
  try {
    return await dial(address.path);
  } catch (error) {
    const published = await publishedPath(dataDir);
    if (published === null || published === address.path) throw error;
    return await dial(published);
  } finally {
    await address.close();
  }
}

/** Like `dialHost`, but waits for a takeover to complete. */
export async function awaitHost(dataDir: string, timeoutMs: number): Promise<Channel> {
  const deadline = nodeClock.now() + timeoutMs;
  for (;;) {
    try {
      return await dialHost(dataDir, timeoutMs);
    } catch (error) {
      if (!(error instanceof CallFailure) || nodeClock.now() >= deadline) throw error;
    }
    await sleep(RETRY_MS);
  }
}

export function directoryError(dataDir: string, error: unknown): QuorateError {
  if (error instanceof QuorateError) return error;
  if (error instanceof UnreachableOwner || error instanceof ForeignClaim) return wrongDirectory(error.message, error);
  const { message } = asError(error);
  return wrongDirectory(
    isBusy(error)
      ? `cannot attach to a process that was started without shared: true: ${message}`
      : `cannot share ${dataDir}: ${message}; use a writable directory that belongs to this user`,
    error,
  );
}
