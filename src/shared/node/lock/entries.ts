/**
 * The entries that the lock keeps in a directory. They hold no data, so each appears atomically.
 *
 *     lock-PID-ID                a socket; every release uses this name, so that their locks exclude each other
 *     lock-PID-ID.MACHINE-MOUNT  the origin of a process, unless it has a socket on a local file system
 *     lock-PID-ID.probe          asks the owner to prove that it is alive, by deleting this file
 *     lock-displaced             an earlier owner may be alive, and may have files open
 */
import { createHash } from "node:crypto";
import fs, { type Stats } from "node:fs";
import os from "node:os";
import { join } from "node:path";
import { hasCode } from "./errors.ts";

export const DISPLACED_NAME = "lock-displaced";
export const PROBE_NAME: RegExp = /^lock-\d+-[0-9a-f]{12}\.probe$/;
const CLAIM_NAME = /^(lock-(\d+)-[0-9a-f]{12})(?:\.([0-9a-f]{12})-([0-9a-f]{12}))?$/;

/** Where a process runs. PIDs are comparable within one `machine`, and sockets connect within one `mount`. */
export interface Origin {
  readonly machine: string;
  readonly mount: string;
}

/** The entries of a process that holds the lock, wants it, or has died. */
export interface Claimant {
  /** The name of its socket. */
  readonly name: string;
  readonly pid: number;
  readonly createdAtMs: number;
  readonly paths: string[];
  origin: Origin | null;
}

/** Lists the claimants. Anything else in the directory belongs to the user, and is neither connected to nor removed. */
export async function claimantsIn(directory: string): Promise<Claimant[]> {
  const found = new Map<string, Claimant>();
  for (const entry of await namesIn(directory)) {
    const [, name, pid, machine, mount] = CLAIM_NAME.exec(entry) ?? [];
    if (name === undefined) continue;
    const path = join(directory, entry);
    const origin = machine === undefined || mount === undefined ? null : { machine, mount };
    const stats = await statsOf(path);
    if (stats === null || !(origin === null ? stats.isSocket() : stats.isFile())) continue;
    const claimant = found.get(name) ?? { name, pid: Number(pid), createdAtMs: stats.mtimeMs, paths: [], origin };
    claimant.paths.push(path);
    claimant.origin ??= origin;
    found.set(name, claimant);
  }
  return [...found.values()];
}

/** Lists a directory, which may be missing. NFS and FUSE serve `stat` from a cache, but revalidate a listing. */
export async function namesIn(directory: string): Promise<string[]> {
  return (await fs.promises.readdir(directory).catch(nullIfAbsent)) ?? [];
}

export function statsOf(path: string): Promise<Stats | null> {
  return new Promise<Stats>((resolve, reject) => {
    fs.lstat(path, (error, stats) => (error === null ? resolve(stats) : reject(error)));
  }).catch(nullIfAbsent);
}

export function createEntry(path: string): Promise<void> {
  return fs.promises.writeFile(path, "", { mode: 0o600 });
}

export async function removeEntry(path: string): Promise<void> {
  await fs.promises.unlink(path).catch(nullIfAbsent);
}

function nullIfAbsent(error: unknown): null {
  if (hasCode(error, ["ENOENT", "ENOTDIR", "ESTALE"])) return null;
  throw error;
}

/**
 * The start of the socket names of a process, in every thread and every copy of the library. The PID alone would also
 * match a process in another container.
 */
export function prefixOf(pid: number): string {
  return `lock-${pid}-${digest(pidNamespace()).slice(0, 4)}`;
}

export async function originAt(directory: string): Promise<Origin> {
  const kernel = await fs.promises.readFile("/proc/sys/kernel/random/boot_id", "utf8").catch(() => os.hostname());
  const { dev, ino } = await fs.promises.stat(directory, { bigint: true });
  return { machine: digest(`${kernel} ${pidNamespace()}`), mount: digest(`${kernel} ${dev} ${ino}`) };
}

function pidNamespace(): string {
  try {
    return fs.readlinkSync("/proc/self/ns/pid");
  } catch {
    return os.hostname();
  }
}

function digest(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 12);
}
