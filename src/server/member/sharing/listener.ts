/** Serves gRPC to the other processes that share the data directory. Runs in the member's thread. */
import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { dirname, join } from "node:path";
import { GrpcServer } from "../../../shared/grpc/server.ts";
import { nodeClock } from "../../../shared/node/clock.ts";
import { listenOnPath } from "../../../shared/node/lock/sockets.ts";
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
  // Node unlinks the bound name when the thread ends. By then `path` may be the socket of a host that displaced this one.
  const bound = join(dirname(path), `${randomBytes(4).toString("hex")}.new`);
  const server = await listenOnPath(bound, (socket) => grpc.accept(connectionOver(socket)));
  await fs.promises.chmod(bound, 0o600);
  const { ino } = await fs.promises.lstat(bound, { bigint: true });
  await fs.promises.rename(bound, path);
  const unlink = async (): Promise<void> => {
    if ((await fs.promises.lstat(path, { bigint: true })).ino === ino) await fs.promises.unlink(path);
  };
  let closing: Promise<void> | undefined;
  return () => {
    server.close();
    closing ??= Promise.all([grpc.close(DRAIN_MS), unlink().catch(() => undefined)]).then(() => undefined);
    return closing;
  };
}
