/**
 * Locks a directory for one process. The lock is released when the process exits, even if it is killed.
 *
 * Node has no flock. A PID file is unreliable: it survives a kill, PIDs are reused, and every container has its own PID
 * 1. The lock is therefore a listening Unix socket in the directory. The OS closes it when the process exits, and a
 * successful connection proves that the owner is alive, even if it is stopped or busy, because the kernel accepts the
 * connection. A dead owner's socket refuses connections and is removed.
 *
 * To handle concurrent starts, each process first listens on a socket with a unique name, and only then checks for
 * other sockets. The process that checks second always sees the first. If both see each other, both back off and retry
 * after a random delay. Two processes never hold the lock together.
 *
 * On Windows, Node offers named pipes instead of Unix sockets: see `lockWithPipe`.
 *
 * The lock does not work on a network file system, because a socket cannot show that its owner is alive on another
 * machine.
 */
import { createHash, randomBytes } from "node:crypto";
import fs from "node:fs";
import net from "node:net";
import os from "node:os";
import { join } from "node:path";
import type { DiskError, LockOptions } from "../../environment.ts";
import { isError } from "../../errors.ts";
import { sleep } from "./clock.ts";
import { diskError } from "./disk-error.ts";

/** Maximum length of a socket path. The limit is 108 bytes on Linux and 104 on macOS, including the terminating NUL. */
const maxSocketPathBytes = 103;
const prefix = "lock-";
/**
 * Matches the name of a lock socket, `lock-<pid>-<12 hex digits>`. All Quorate versions use this format, so that their locks
 * exclude each other.
 */
const socketName = /^lock-\d+-[0-9a-f]{12}$/;
const maxAttempts = 5;
/**
 * Error codes of binding a socket on a file system that does not support sockets. Every process gets the same error
 * there.
 */
const socketsUnsupportedCodes = ["EOPNOTSUPP", "ENOTSUP", "EPERM"];
const maxRetryDelayMs = 50;

/** @throws DiskError with code EBUSY, naming the process that holds the lock */
export async function lockDirectory(
  directory: string,
  { keepStale = false }: LockOptions = {},
): Promise<{ release(): Promise<void> }> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await (process.platform === "win32" ? lockWithPipe(directory) : tryLock(directory, keepStale));
    } catch (error) {
      if (!hasCode(error, ["EBUSY"]) || attempt === maxAttempts) throw error;
    }
    await sleep(1 + Math.random() * maxRetryDelayMs);
  }
}

/**
 * Locks a directory on Windows with a named pipe. A pipe name has one listener at a time, and Windows removes the pipe
 * when its process exits.
 */
async function lockWithPipe(directory: string): Promise<{ release(): Promise<void> }> {
  const path = (await fs.promises.realpath(directory)).toLowerCase();
  const pipe = `\\\\?\\pipe\\quorate-${createHash("sha256").update(path).digest("hex")}`;
  // A second pipe, named after the process, tells whether this process is the owner.
  const marker = await listenOnPath(`${pipe}-${process.pid}`).catch((error: unknown) => {
    throw hasCode(error, ["EADDRINUSE"]) ? alreadyOpenError(directory) : error;
  });
  try {
    const server = await listenOnPath(pipe);
    return { release: () => stop(server).then(() => stop(marker)) };
  } catch (error) {
    await stop(marker);
    throw hasCode(error, ["EADDRINUSE"]) ? inUseError(directory, "another process") : error;
  }
}

function hasCode(error: unknown, codes: readonly string[]): boolean {
  return isError(error) && "code" in error && typeof error.code === "string" && codes.includes(error.code);
}

async function tryLock(directory: string, keepStale: boolean): Promise<{ release(): Promise<void> }> {
  try {
    return await tryLockAt(await socketLocationFor(directory), directory, keepStale);
  } catch (error) {
    if (!hasCode(error, socketsUnsupportedCodes)) throw error;
    return tryLockAt(await tempSocketLocation(directory), directory, keepStale);
  }
}

async function tryLockAt(
  location: SocketLocation,
  directory: string,
  keepStale: boolean,
): Promise<{ release(): Promise<void> }> {
  const ownName = `${ownPrefix()}${randomBytes(4).toString("hex")}`;
  // Node creates and removes a socket's file on the event loop. Unlinking the name in the thread pool first makes the
  // caller wait there if the file system is frozen.
  const unlink = (): Promise<void> => fs.promises.unlink(location.socketPath(ownName)).catch(() => undefined);
  try {
    await unlink();
    const server = await listenOnPath(location.socketPath(ownName));
    try {
      for (const name of await fs.promises.readdir(location.directory)) {
        if (name === ownName || !(await isLockSocket(location.directory, name))) continue;
        if (await isListening(location.socketPath(name))) {
          if (name.startsWith(ownPrefix())) throw alreadyOpenError(directory);
          throw inUseError(directory, `process ${name.split("-")[1]}`);
        }
        if (!keepStale) await fs.promises.rm(join(location.directory, name), { force: true });
      }
      // Between bind and listen a socket refuses connections, so a competitor may have removed ours as stale.
      if (!(await isLockSocket(location.directory, ownName))) throw inUseError(directory, "another process");
    } catch (error) {
      await unlink();
      await stop(server);
      throw error;
    }
    let released = false;
    return {
      async release(): Promise<void> {
        if (released) return;
        released = true;
        await unlink();
        await stop(server);
        await location.close();
      },
    };
  } catch (error) {
    await location.close();
    throw error;
  }
}

/**
 * Returns true if the entry is a lock socket. Anything else in the directory belongs to the user, and is neither
 * connected to nor removed.
 */
async function isLockSocket(directory: string, name: string): Promise<boolean> {
  if (!socketName.test(name)) return false;
  try {
    return (await fs.promises.lstat(join(directory, name))).isSocket();
  } catch (error) {
    if (hasCode(error, ["ENOENT"])) return false;
    throw error;
  }
}

/**
 * The start of the socket names of this process, in every thread and every copy of the library. The PID alone would also
 * match a process in another container.
 */
function ownPrefix(): string {
  let namespace: string;
  try {
    namespace = fs.readlinkSync("/proc/self/ns/pid");
  } catch {
    namespace = os.hostname();
  }
  return `${prefix}${process.pid}-${createHash("sha256").update(namespace).digest("hex").slice(0, 4)}`;
}

function alreadyOpenError(directory: string): DiskError {
  return diskError(
    "EBUSY",
    `the data directory ${directory} is already open in this process (${process.pid}); reuse that client (keep it on globalThis if modules are reloaded), close it first, or pass shared: true to every start()`,
  );
}

function inUseError(directory: string, owner: string): DiskError {
  return diskError(
    "EBUSY",
    `the data directory ${directory} is in use by ${owner}; stop that process or choose another directory, or pass shared: true to start() in every process`,
  );
}

/** The directory that holds the lock sockets, and a way to address them within the limit on socket path length. */
export interface SocketLocation {
  readonly directory: string;
  socketPath(name: string): string;
  close(): Promise<void>;
}

export async function socketLocationFor(directory: string): Promise<SocketLocation> {
  const longestPath = join(directory, `${prefix}4294967295-${"0".repeat(12)}`);
  if (Buffer.byteLength(longestPath) <= maxSocketPathBytes) {
    return { directory, socketPath: (name) => join(directory, name), close: async () => undefined };
  }
  if (process.platform === "linux") {
    const handle = await fs.promises.open(directory, fs.constants.O_RDONLY | fs.constants.O_DIRECTORY);
    return { directory, socketPath: (name) => `/proc/self/fd/${handle.fd}/${name}`, close: () => handle.close() };
  }
  return tempSocketLocation(directory);
}

/**
 * Returns a location under the system's temporary directory, for a directory whose path is too long or whose file
 * system does not support sockets.
 */
async function tempSocketLocation(directory: string): Promise<SocketLocation> {
  const { dev, ino } = await fs.promises.stat(directory, { bigint: true });
  const tempDirectory = join(os.tmpdir(), `quorate-${dev.toString(36)}-${ino.toString(36)}`);
  await fs.promises.mkdir(tempDirectory, { recursive: true, mode: 0o700 });
  return { directory: tempDirectory, socketPath: (name) => join(tempDirectory, name), close: async () => undefined };
}

/** Listens on a Unix socket or named pipe, without keeping the process alive. */
export async function listenOnPath(
  path: string,
  accept: (socket: net.Socket) => void = (socket) => socket.destroy(),
): Promise<net.Server> {
  const server = net.createServer(accept);
  await new Promise<void>((resolve, reject) => {
    server.once("error", reject);
    // Without `exclusive`, workers of node:cluster would share one listener.
    server.listen({ path, exclusive: true }, () => {
      server.off("error", reject);
      resolve();
    });
  });
  // Accepting a connection can fail if the client disconnects immediately. That must not crash the process.
  server.on("error", () => undefined);
  return server.unref();
}

function stop(server: net.Server): Promise<void> {
  return new Promise((resolve) => {
    server.close(() => resolve());
  });
}

/**
 * Returns true if a process listens on the socket. A connection error also counts as listening, unless the connection
 * is refused, or the path is missing or is not a socket.
 */
function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect(path);
    const settle = (alive: boolean): void => {
      socket.destroy();
      resolve(alive);
    };
    socket.once("connect", () => settle(true));
    socket.once("error", (error: Error & { code?: string }) => {
      settle(error.code !== "ECONNREFUSED" && error.code !== "ENOENT" && error.code !== "ENOTSOCK");
    });
  });
}
