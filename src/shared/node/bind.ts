/** Binds a server to a TCP port or a Unix socket. */
import { once } from "node:events";
import { lstat, rm } from "node:fs/promises";
import { connect, type ListenOptions, type Server, type Socket } from "node:net";
import type { Address } from "../../environment.ts";
import { sleep } from "./clock.ts";
import { kernelLockFile } from "./lock/kernel-lock.ts";

const LOCK_ATTEMPTS = 10;
const LOCK_RETRY_MS = 50;
const IN_USE = "the socket is in use: stop the process that uses it, or choose another path";
const MAX_PATH_BYTES = process.platform === "linux" ? 107 : 103;

/**
 * Error codes of a failed dual-stack bind: IPv6 is unavailable, or another listener has the port on an IPv6 address.
 */
const NO_DUAL_STACK: ReadonlySet<unknown> = new Set(["EAFNOSUPPORT", "EPROTONOSUPPORT", "EADDRNOTAVAIL", "EADDRINUSE"]);

/**
 * Starts listening and returns the bound address. Replaces an empty file, or a socket file on which no process listens.
 * As in Go, both 0.0.0.0 and :: accept IPv4 and IPv6 connections, or only IPv4 on a machine without IPv6. 0.0.0.0 also
 * accepts only IPv4 if `ipv4Only` is set or the port is already in use on IPv6.
 */
export async function bind(
  server: Server,
  { host, port, path, ipv4Only }: Address,
  reusePort = false,
): Promise<Address> {
  const listen = (options: ListenOptions): Promise<unknown> => once(server.listen(options), "listening");
  if (path !== undefined) {
    const release = await lockSocketPath(checkedSocketPath(path));
    try {
      await removeStaleSocket(checkedSocketPath(path));
      await listen({ path: checkedSocketPath(path) });
    } catch (error) {
      await release();
      throw error;
    }
    server.once("close", () => void release());
  } else if (host === "::" || (host === "0.0.0.0" && ipv4Only !== true)) {
    await listen({ host: "::", port, reusePort }).catch((error: NodeJS.ErrnoException) => {
      if (!NO_DUAL_STACK.has(error.code) || (host === "::" && error.code === "EADDRINUSE")) throw error;
      return listen({ host: "0.0.0.0", port, reusePort });
    });
  } else await listen({ host, port, reusePort });
  // Once the server is listening, an error only means that one connection could not be accepted, for example because
  // too many files are open.
  server.on("error", () => undefined);
  if (path !== undefined) return { host, port, path };
  const bound = server.address();
  return { host, port: bound !== null && typeof bound === "object" ? bound.port : port };
}

/** Returns the remote IP address, without the `::ffff:` prefix that a dual-stack listener adds for an IPv4 client. */
export function remoteIpOf({ remoteAddress }: Socket): string | undefined {
  return remoteAddress?.replace(/^::ffff:(?=\d+\.)/, "");
}

/**
 * Validates a socket path and makes it safe to pass to Node, which treats a numeric path as a port, and in some
 * versions truncates a long one.
 */
export function checkedSocketPath(path: string): string {
  const bytes = Buffer.byteLength(path);
  if (bytes > MAX_PATH_BYTES) {
    throw new Error(`the socket path is ${bytes} bytes, limit is ${MAX_PATH_BYTES}; use a shorter or relative path`);
  }
  return Number.isNaN(Number(path)) ? path : `./${path}`;
}

/**
 * On macOS and the BSDs, a suspended listener with a full backlog refuses connections as a dead one does, so a listener
 * also locks a file beside its socket. Returns the function that releases the lock.
 */
async function lockSocketPath(path: string): Promise<() => Promise<void>> {
  for (let attempt = 1; attempt <= LOCK_ATTEMPTS; attempt++) {
    const lock = process.platform === "win32" ? "unavailable" : await kernelLockFile(`${path}.quorate-lock`);
    if (lock === "unavailable") return async () => undefined;
    if (lock !== "busy") return () => lock.release().catch(() => undefined);
    // A listener releases its lock shortly after it has closed.
    await sleep(LOCK_RETRY_MS);
  }
  throw new Error(IN_USE);
}

async function removeStaleSocket(path: string): Promise<void> {
  const found = await lstat(path).catch(() => null);
  if (found === null) return;
  // An empty file, such as mktemp creates, is only a placeholder and may be replaced.
  if (!found.isSocket() && !(found.isFile() && found.size === 0)) {
    throw new Error("the path exists and is not a socket: remove it, or choose another path");
  }
  if (found.isSocket() && (await isListening(path))) {
    throw new Error(IN_USE);
  }
  await rm(path, { force: true });
}

async function isListening(path: string): Promise<boolean> {
  const probe = connect({ path });
  try {
    await once(probe, "connect");
    return true;
  } catch (error) {
    // EAGAIN: the listener's backlog is full.
    return (error as NodeJS.ErrnoException).code === "EAGAIN";
  } finally {
    probe.destroy();
  }
}
