/** Serves gRPC to the other processes that share the data directory. Runs in the member's thread. */
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import type { Socket } from "node:net";
import { dirname, join } from "node:path";
import { GrpcServer } from "../../../shared/grpc/server.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { hasCode } from "../../../shared/node/lock/errors.ts";
import { listenOnPath, NO_SOCKETS } from "../../../shared/node/lock/sockets.ts";
import { connectionOver } from "../../../shared/node/network.ts";
import { usesPipes } from "../../../shared/node/pipe/key-file.ts";
import { listenOnPipe } from "../../../shared/node/pipe/private-pipe.ts";
import { asError, wrongDirectory } from "../../persistence/errors.ts";
import type { CallTable } from "../server.ts";

/** The maximum time by which an unresponsive process can delay a takeover, in ms. */
const DRAIN_MS = 500;

/**
 * Serves gRPC at the `path` of a `SocketAddress`. The caller holds the directory's lock, so an existing file at that
 * path is stale.
 * @returns a function that finishes the requests in flight, and rejects later ones so that they are safe to retry
 */
export async function serveSocket(
  path: string,
  calls: CallTable,
  maxConcurrentStreams = 10_000,
): Promise<() => Promise<void>> {
  const grpc = new GrpcServer({ ...calls, clock: nodeClock, isLocal: true, limits: { maxConcurrentStreams } });
  const accept = (socket: Socket): void => grpc.accept(connectionOver(socket));
  const stopListening = await (usesPipes() ? listenOnWindows(path, accept) : listenOnUnix(path, accept));
  let closing: Promise<void> | undefined;
  return () => {
    closing ??= Promise.all([stopListening(), grpc.close(DRAIN_MS)]).then(() => undefined);
    return closing;
  };
}

function listenOnWindows(keyFile: string, accept: (socket: Socket) => void): Promise<() => Promise<void>> {
  return listenOnPipe(keyFile, accept).catch((error: unknown) => {
    throw wrongDirectory(
      `shared: true cannot publish its pipe: ${asError(error).message}; let this user write to ${dirname(keyFile)}`,
      error,
    );
  });
}

async function listenOnUnix(path: string, accept: (socket: Socket) => void): Promise<() => Promise<void>> {
  // Node unlinks the bound name when the thread ends. By then `path` may be the socket of a host that displaced this one.
  const bound = join(dirname(path), `${randomBytes(4).toString("hex")}.new`);
  const server = await listenOnPath(bound, accept).catch(async (error: unknown) => {
    if (!hasCode(error, NO_SOCKETS)) throw error;
    // A file system without sockets may have created a regular file.
    await fs.promises.unlink(bound).catch(() => undefined);
    throw wrongDirectory(
      `shared: true cannot create its socket: ${asError(error).message}; choose a dataDir on a file system that supports Unix sockets, which FAT and exFAT do not, or omit shared`,
      error,
    );
  });
  await fs.promises.chmod(bound, 0o600);
  const { ino } = await fs.promises.lstat(bound, { bigint: true });
  await fs.promises.rename(bound, path);
  const unlink = async (): Promise<void> => {
    if ((await fs.promises.lstat(path, { bigint: true })).ino === ino) await fs.promises.unlink(path);
  };
  return () => {
    server.close();
    return unlink().catch(() => undefined);
  };
}
