/**
 * Checks that a volume is mounted. An unmounted volume looks like an empty local directory, and writes to it succeed.
 */
import { readFile, stat } from "node:fs/promises";
import { dirname } from "node:path";
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import { nullIfMissing } from "./system-errors.ts";

/**
 * Throws `UNAVAILABLE` unless `path`, or its closest existing ancestor, is on GlusterFS. Reads `/proc/self/mountinfo`,
 * because `statfs` cannot tell FUSE mounts apart.
 */
export async function assertOnGlusterFs(path: string): Promise<void> {
  const [device, mounts] = await Promise.all([deviceOf(path), readFile("/proc/self/mountinfo", "utf8")]);
  // See proc(5): the third field is the device, and the type follows a lone dash. Spaces in paths are escaped.
  const mount = mounts.split("\n").find((line) => line.split(" ", 3)[2] === device);
  const type = mount?.split(" - ")[1]?.split(" ")[0] ?? "another file system";
  if (type === "fuse.glusterfs") return;
  const message = `storage ${path} is on ${type}, not on a mounted GlusterFS volume; mount the volume, or correct the path`;
  throw new QuorateError("UNAVAILABLE", GrpcStatus.unavailable, message);
}

/** Returns the device number of `path`, or of its closest existing ancestor, as `major:minor`. */
async function deviceOf(path: string): Promise<string> {
  const stats = await stat(path).catch(nullIfMissing);
  if (stats === null) return await deviceOf(dirname(path));
  return `${(stats.dev >>> 8) & 0xfff}:${(stats.dev & 0xff) | ((stats.dev >>> 12) & 0xfff00)}`;
}
