/** The private folder of a shared data directory. It holds the host lock, the socket and the last host's settings. */
import fs from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { isMissing, wrongDirectory } from "../server/persistence/errors.ts";
import { nodeDisk } from "../shared/node/disk.ts";
import { socketLocationFor, tempFolderOf } from "../shared/node/lock/sockets.ts";
import { keyFileFor, usesPipes } from "../shared/node/pipe/key-file.ts";
import type { EmbeddedMemberOptions } from "./options.ts";

const SOCKET_NAME = "quorate.sock";
/** Holds the path of the host's socket, if that is in a temporary directory. */
const ADDRESS_NAME = "address";

/**
 * Returns the path of the private folder. Its name starts with `lock-`, because every release ignores such names when
 * it checks that a new data directory is empty.
 */
export function folderOf(dataDir: string): string {
  return join(dataDir, "lock-shared");
}

/**
 * A Unix socket address. `path` fits the system's length limit, and is valid in this process until `close` is called.
 * On Windows it is the path of the key file, which names the host's pipe.
 */
export interface SocketAddress {
  readonly path: string;
  close(): Promise<void>;
}

/**
 * Restricts the private folder and the socket's folder to their owner, and returns the socket's address.
 * @throws QuorateError DATA_DIR if either folder is not a directory or belongs to another user
 */
export async function socketAddress(dataDir: string): Promise<SocketAddress> {
  const folder = folderOf(dataDir);
  if (usesPipes()) return { path: await keyFileFor(folder), close: async () => undefined };
  await makePrivate(folder);
  const location = await socketLocationFor(folder);
  if (location.directory !== folder) await makePrivate(location.directory);
  return { path: location.socketPath(SOCKET_NAME), close: () => location.close() };
}

/** Records where the host listens, for processes whose temporary directory is a different one. */
export async function publishAddress(dataDir: string, { path }: SocketAddress): Promise<void> {
  const folder = folderOf(dataDir);
  if (dirname(path) !== (await tempFolderOf(folder))) return;
  await fs.promises.writeFile(join(folder, ADDRESS_NAME), resolve(path), { mode: 0o600 });
}

/** Returns the path that `publishAddress` recorded, or null if there is none that this process may use. */
export async function publishedPath(dataDir: string): Promise<string | null> {
  const folder = folderOf(dataDir);
  try {
    const path = await fs.promises.readFile(join(folder, ADDRESS_NAME), "utf8");
    // A copy of the data directory must not lead to the original's host.
    if (basename(dirname(path)) !== basename(await tempFolderOf(folder))) return null;
    await makePrivate(dirname(path));
    return path;
  } catch {
    return null;
  }
}

/**
 * Restricts a folder to its owner. A socket is created with the umask's permissions, so only its folder can protect it
 * from the start.
 */
async function makePrivate(folder: string): Promise<void> {
  const stats = await fs.promises.lstat(folder);
  if (!stats.isDirectory()) throw wrongDirectory(`${folder} is not a directory: remove it`);
  if (stats.uid !== process.geteuid?.()) {
    throw wrongDirectory(`${folder} belongs to user ID ${stats.uid}: run every process that shares it as that user`);
  }
  if ((stats.mode & 0o777) !== 0o700) await fs.promises.chmod(folder, 0o700);
}

/**
 * Saves the host's settings. A CLI command that becomes the host uses them, so that it neither compacts history that
 * the application keeps nor rejects data that the application's limits allow.
 */
export async function saveSettings(dataDir: string, options: EmbeddedMemberOptions): Promise<void> {
  const file = settingsFile(dataDir);
  const text = JSON.stringify({ ...options, dataDir: undefined, logger: undefined });
  if (text === (await fs.promises.readFile(file, "utf8").catch(() => null))) return;
  await fs.promises.writeFile(`${file}.new`, text, { mode: 0o600, flush: true });
  await nodeDisk.rename(`${file}.new`, file);
}

export async function savedSettings(dataDir: string): Promise<EmbeddedMemberOptions> {
  const file = settingsFile(dataDir);
  try {
    return JSON.parse(await fs.promises.readFile(file, "utf8")) as EmbeddedMemberOptions;
  } catch (error) {
    if (isMissing(error)) return {};
    throw wrongDirectory(`cannot read ${file}: start the application to rewrite it`, error);
  }
}

function settingsFile(dataDir: string): string {
  return join(folderOf(dataDir), "settings.json");
}
