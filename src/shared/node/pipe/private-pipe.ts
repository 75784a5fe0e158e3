/**
 * A Windows named pipe that connects only processes which can read its key file.
 *
 * Node cannot set a pipe's ACL. Every user can open the pipe for reading, and can take its name once it has closed. Each
 * listener therefore has a random name and two random tokens, which both sides exchange before any data.
 * docs/internals/directory-lock.md explains why that is enough.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import fs from "node:fs";
import type { Socket } from "node:net";
import { dirname } from "node:path";
import { nodeClock } from "../clock.ts";
import { hasCode } from "../lock/errors.ts";
import { listenOnPath } from "../lock/sockets.ts";

const PART_BYTES = 32;
const KEY_BYTES = 3 * PART_BYTES;
const TOKEN_TIMEOUT_MS = 10_000;

/** The code of the error for a pipe that this process may not write to. */
export const PIPE_READ_ONLY = "PIPE_READ_ONLY";

export interface PipeKey {
  readonly path: string;
  readonly clientToken: Uint8Array;
  readonly serverToken: Uint8Array;
}

/**
 * Listens on a new pipe, and passes verified clients to `accept`. The caller must exclude other writers of `keyFile`.
 * @returns a function that stops listening at once, and then removes the key file
 */
export async function listenOnPipe(keyFile: string, accept: (socket: Socket) => void): Promise<() => Promise<void>> {
  const bytes = randomBytes(KEY_BYTES);
  const key = keyOf(bytes);
  const unverified = new Set<Socket>();
  const admit = async (socket: Socket): Promise<void> => {
    unverified.add(socket.on("error", () => undefined));
    const timer = nodeClock.after(TOKEN_TIMEOUT_MS, () => socket.destroy());
    const isVerified = await receives(socket, key.clientToken);
    timer.cancel();
    unverified.delete(socket);
    if (!isVerified) return void socket.destroy();
    socket.write(key.serverToken);
    accept(socket);
  };
  const server = await listenOnPath(key.path, (socket) => void admit(socket));
  const close = (): Promise<void> => {
    server.close();
    for (const socket of unverified) socket.destroy();
    return fs.promises.unlink(keyFile).catch(() => undefined);
  };
  try {
    await fs.promises.mkdir(dirname(keyFile), { recursive: true, mode: 0o700 });
    // Written in place, because Windows refuses to rename onto a file that a client is reading.
    await fs.promises.writeFile(keyFile, bytes, { mode: 0o600 });
  } catch (error) {
    await close();
    throw error;
  }
  return close;
}

/** Returns the key of the last listener, which may have died. Null if the file is missing, or being written or deleted. */
export async function readPipeKey(keyFile: string): Promise<PipeKey | null> {
  try {
    const bytes = await fs.promises.readFile(keyFile);
    return bytes.length === KEY_BYTES ? keyOf(bytes) : null;
  } catch (error) {
    if (hasCode(error, ["ENOENT", "EPERM", "EBUSY"])) return null;
    throw error;
  }
}

/** Exchanges the tokens on a socket that has just connected. The caller sets the time limit, and closes the socket. */
export async function verifyPipe(socket: Socket, key: PipeKey): Promise<void> {
  // If Windows denies write access, libuv connects for reading only.
  if (!socket.writable) {
    const message = "the host denies this process write access: run all processes as administrator, or none";
    throw Object.assign(new Error(message), { code: PIPE_READ_ONLY });
  }
  socket.write(key.clientToken);
  if (!(await receives(socket, key.serverToken))) throw new Error(`${key.path} did not respond with the host's token`);
}

function keyOf(bytes: Buffer): PipeKey {
  return {
    path: `\\\\?\\pipe\\quorate-shared-${bytes.toString("hex", 0, PART_BYTES)}`,
    clientToken: bytes.subarray(PART_BYTES, 2 * PART_BYTES),
    serverToken: bytes.subarray(2 * PART_BYTES),
  };
}

/** Returns true if the next bytes are `token`. Later bytes stay in the socket. */
function receives(socket: Socket, token: Uint8Array): Promise<boolean> {
  return new Promise((resolve) => {
    const settle = (isMatch: boolean): void => {
      socket.off("readable", read).off("close", refuse);
      resolve(isMatch);
    };
    const refuse = (): void => settle(false);
    const read = (): void => {
      const bytes = socket.read(token.length) as Buffer | null;
      if (bytes !== null) settle(bytes.length === token.length && timingSafeEqual(bytes, token));
    };
    socket.on("readable", read).on("close", refuse);
  });
}
