import { createHash } from "node:crypto";
import fs from "node:fs";
import { alreadyOpenError, hasCode, inUseError } from "./errors.ts";
import { listenOnPath, stop } from "./sockets.ts";

/**
 * Locks a directory on Windows with a named pipe. A pipe name has one listener at a time, and Windows removes the pipe
 * when its process exits.
 */
export async function lockWithPipe(directory: string): Promise<{ release(): Promise<void> }> {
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
