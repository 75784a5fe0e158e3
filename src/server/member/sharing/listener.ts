/** Serves gRPC to the other processes that share the data directory. Runs in the member's thread. */
import fs from "node:fs";
import { GrpcServer } from "../../../shared/grpc/server.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { listenOnPath } from "../../../shared/node/directory-lock.ts";
import { connectionOver } from "../../../shared/node/network.ts";
import type { CallTable } from "../server.ts";

/** The maximum time by which an unresponsive process can delay a takeover, in ms. */
const DRAIN_MS = 500;

/**
 * Serves gRPC on the Unix socket at `path`. The caller holds the directory's lock, so an existing socket at that path
 * is stale.
 * @returns a function that finishes the requests in flight, and rejects later ones so that they are safe to retry
 */
export async function serveSocket(
  path: string,
  calls: CallTable,
  maxConcurrentStreams = 10_000,
): Promise<() => Promise<void>> {
  const grpc = new GrpcServer({ ...calls, clock: nodeClock, isLocal: true, limits: { maxConcurrentStreams } });
  await fs.promises.rm(path, { force: true });
  const server = await listenOnPath(path, (socket) => grpc.accept(connectionOver(socket)));
  await fs.promises.chmod(path, 0o600);
  let closing: Promise<void> | undefined;
  return () => {
    server.close();
    closing ??= grpc.close(DRAIN_MS);
    return closing;
  };
}
