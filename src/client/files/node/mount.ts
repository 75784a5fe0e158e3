/**
 * Checks that a volume is mounted and whole. An unmounted volume looks like an empty local directory, and writes to it
 * succeed. A distributed GlusterFS volume omits the files of an unreachable brick from lookups and listings.
 */
import { readdir, readFile, stat } from "node:fs/promises";
import { dirname, join } from "node:path";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { nullIfMissing } from "./system-errors.ts";

const GLUSTERFS = "fuse.glusterfs";

/**
 * Throws `UNAVAILABLE` unless `path`, or its closest existing ancestor, is on GlusterFS. Reads `/proc/self/mountinfo`,
 * because `statfs` cannot tell FUSE mounts apart.
 */
export async function assertOnGlusterFs(path: string): Promise<void> {
  const type = (await mountsOf(path))[0]?.type ?? "another file system";
  if (type === GLUSTERFS) return;
  const message = `storage ${path} is on ${type}, not on a mounted GlusterFS volume; mount the volume, or correct the path`;
  throw new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message);
}

/** Whether `path`, or its closest existing ancestor, is known to be on GlusterFS. */
export async function isOnGlusterFs(path: string): Promise<boolean> {
  return process.platform === "linux" && (await mountsOf(path).catch(() => []))[0]?.type === GLUSTERFS;
}

/**
 * Throws `UNAVAILABLE` if `path` is on a GlusterFS volume that cannot reach some of its files. A replica that is down
 * does not count while its replica set works.
 */
export async function assertBricksUp(path: string): Promise<void> {
  if (process.platform !== "linux") return;
  // Only the root of a mount has the client's state, so a bind mount of a subdirectory cannot be checked.
  for (const { type, point } of await mountsOf(path).catch(() => [])) {
    const down = type === GLUSTERFS ? await subvolumesDown(point).catch(() => []) : [];
    if (down.length === 0) continue;
    const message = `storage ${path} cannot reach part of its GlusterFS volume (${down.join(", ")}); check the bricks with "gluster volume status"`;
    throw new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message);
  }
}

/** Reads the state of the client's distribution layer from the virtual directory `.meta`, which contacts no server. */
async function subvolumesDown(mountPoint: string): Promise<string[]> {
  const graph = join(mountPoint, ".meta/graphs/active");
  const down: string[] = [];
  for (const layer of await readdir(graph, { withFileTypes: true })) {
    const read = (file: string): Promise<string> => readFile(join(graph, layer.name, file), "utf8");
    if (!layer.isDirectory() || (await read("type")).trim() !== "cluster/distribute") continue;
    const state = await read("private");
    for (const [, index] of state.matchAll(/^subvolume_status\[(\d+)\] = 0$/gm)) {
      down.push(new RegExp(`^subvolumes\\[${index}\\] = [^.]*\\.(.*)`, "m").exec(state)?.[1] ?? `subvolume ${index}`);
    }
  }
  return down;
}

/** Returns the mounts of the file system that holds `path`, or its closest existing ancestor. */
async function mountsOf(path: string): Promise<{ type: string | undefined; point: string }[]> {
  const [device, mounts] = await Promise.all([deviceOf(path), readFile("/proc/self/mountinfo", "utf8")]);
  // See proc(5): the third field is the device, the fifth the mount point, and the type follows a lone dash. Spaces in
  // paths are escaped in octal.
  return mounts
    .split("\n")
    .filter((line) => line.split(" ", 3)[2] === device)
    .map((line) => ({
      type: line.split(" - ")[1]?.split(" ")[0],
      point: (line.split(" ")[4] ?? "").replace(/\\(\d{3})/g, (_, code: string) =>
        String.fromCharCode(Number.parseInt(code, 8)),
      ),
    }));
}

/** Returns the device number of `path`, or of its closest existing ancestor, as `major:minor`. */
async function deviceOf(path: string): Promise<string> {
  const stats = await stat(path).catch(nullIfMissing);
  if (stats === null) return await deviceOf(dirname(path));
  return `${(stats.dev >>> 8) & 0xfff}:${(stats.dev & 0xff) | ((stats.dev >>> 12) & 0xfff00)}`;
}
