/** Implements `--data-dir` for client commands, which join the processes that share the directory. */

import fs from "node:fs";
import { join } from "node:path";
import { CallFailure } from "../../client/connection/channel.ts";
import type { UserCredentials } from "../../client/connection/remote/options.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { folderOf } from "../../embedded/folder.ts";
import { awaitHost, dialHost } from "../../embedded/shared-dialler.ts";
import { SharedStore } from "../../embedded/shared-store.ts";
import { etcdDataProblem } from "../../server/member/etcd-directory.ts";
import { isMissing, isNotDirectory } from "../../server/persistence/errors.ts";
import { identityName } from "../../server/persistence/identity.ts";
import { oneLine, usageError } from "../failure.ts";
import type { Endpoint } from "./endpoints.ts";

interface Settings {
  readonly dialTimeoutMs: number;
  readonly commandTimeoutMs: number;
  readonly user: UserCredentials | null;
}

/**
 * Attaches to the directory's host process, or becomes the host until the store is closed. Never creates a data
 * directory.
 */
export async function attach(dataDir: string, settings: Settings, signal?: AbortSignal): Promise<SharedStore> {
  const { dialTimeoutMs, commandTimeoutMs: timeoutMs, user } = settings;
  const flag = `--data-dir ${JSON.stringify(dataDir)}`;
  if (!exists(join(dataDir, identityName))) {
    throw usageError(
      etcdDataProblem(dataDir, flag) ??
        `${flag} is not a Quorate data directory: use the dataDir that the application passes to start()`,
    );
  }
  if (!exists(folderOf(dataDir))) {
    throw usageError(`${flag} is not shared: start the application with shared: true, or use --endpoints for a server`);
  }
  try {
    // Dial the host first, and fail if it does not respond. Otherwise the command would mistake a paused host that
    // still accepts connections for one that is starting, and wait for it.
    await dialHost(dataDir, timeoutMs, signal).then(
      (channel) => channel.close(),
      (error: unknown) => {
        if (error instanceof CallFailure && error.cause === undefined && signal?.aborted !== true) throw error;
      },
    );
    return await SharedStore.open(dataDir, null, { dialTimeoutMs, timeoutMs, ...(user && { user }) }, signal);
  } catch (error) {
    throw hasCode(error, "DATA_DIR") ? usageError(`--data-dir: ${oneLine(error)}`) : error;
  }
}

/** Returns an endpoint for `ClusterClient` that connects to whichever process currently hosts the store. */
export function hostEndpoint({ dataDir }: SharedStore, timeoutMs: number): Endpoint {
  const text = `shared:${dataDir}`;
  return { text, authority: text, host: "", port: 0, scheme: null, dial: () => awaitHost(dataDir, timeoutMs) };
}

/** Whether a process hosts the directory and responds within `timeoutMs`. */
export async function hasHost(dataDir: string, timeoutMs: number): Promise<boolean> {
  const channel = await dialHost(dataDir, timeoutMs).catch(() => null);
  channel?.close();
  return channel !== null;
}

function exists(path: string): boolean {
  try {
    fs.accessSync(path);
    return true;
  } catch (error) {
    if (isMissing(error) || isNotDirectory(error)) return false;
    throw usageError(`--data-dir: ${oneLine(error)}; run the command as the directory's owner`);
  }
}
