/**
 * Decides whether another claimant is alive. A connection to its socket proves that it is. A refusal proves little: a
 * live socket refuses connections through another mount, and on macOS and the BSDs also while its backlog is full.
 */
import fs from "node:fs";
import { dirname, isAbsolute } from "node:path";
import type { Claim } from "./claim.ts";
import { type Claimant, namesIn, prefixOf } from "./entries.ts";
import { hasCode } from "./errors.ts";
import { isListening, socketsIn } from "./sockets.ts";

/** `ps` reports whole seconds, and some file systems round times to two. */
const START_TIME_SLACK_MS = 3_000;
const PS_TIMEOUT_MS = 5_000;

/** `elsewhere` means alive, on another mount of the directory. */
export type Liveness = "alive" | "elsewhere" | "dead" | "unknown";

/** @param folder the folder in which `other` was found: the directory, or its temporary folder */
export async function livenessOf(other: Claimant, folder: string, own: Claim): Promise<Liveness> {
  const { origin, pid } = other;
  const isOutside = folder !== own.directory;
  const isSameMount = origin === null ? own.isLocal || isOutside : origin.mount === own.origin.mount;
  if (origin?.machine === own.origin.machine && !exists(pid)) return "dead";
  // This process holds the directory's named pipe.
  if (process.platform === "win32") return origin !== null && isSameMount ? "dead" : "unknown";

  const socketFolder = own.hasSocket ? folder : (own.tempFolder ?? folder);
  if (await accepts(socketFolder, other.name)) return "alive";
  if (process.platform === "linux") {
    if ((await listenerOf(other, own)) !== "none") {
      // A process on this mount may have begun to listen since the first attempt.
      if (await accepts(socketFolder, other.name)) return "alive";
      // It may also be withdrawing or dying, in which case the caller's next attempt finds it gone.
      return (await listenerOf(other, own)) === "linked" ? "elsewhere" : "alive";
    }
  } else if (isSameMount && other.name.startsWith(prefixOf(pid)) && exists(pid)) {
    const suspended = await isSuspended(other);
    // The process may have resumed since the first attempt.
    if (suspended === true || (await accepts(socketFolder, other.name))) return "alive";
    if (suspended === null) return "unknown";
  }
  if (!isSameMount) return "unknown";
  const hasRefused = (await namesIn(socketFolder)).includes(other.name);
  return hasRefused || origin === null || (own.hasSocket && !own.isLocal) ? "dead" : "unknown";
}

async function accepts(folder: string, name: string): Promise<boolean> {
  const location = await socketsIn(folder);
  try {
    return await isListening(location.socketPath(name));
  } finally {
    await location.close();
  }
}

export function exists(pid: number): boolean {
  try {
    return process.kill(pid, 0);
  } catch (error) {
    return !hasCode(error, ["ESRCH"]);
  }
}

/**
 * Looks the socket up in Linux's table. Its directory is the same as ours, and not the original of a copy, if our own
 * claim appears there. The table keeps a socket whose file was unlinked until it is closed.
 */
async function listenerOf({ pid, name }: Claimant, own: Claim): Promise<"linked" | "unlinked" | "none"> {
  const proc = `/proc/${pid}`;
  const table = await fs.promises.readFile(`${proc}/net/unix`, "utf8").catch(() => "");
  const row = table.split("\n").find((line) => line.endsWith(name));
  if (row === undefined) return "none";
  const bound = dirname(row.replace(/^(\S+ +){7}/, ""));
  const folder = bound.startsWith("/proc/self/")
    ? bound.replace("/proc/self", proc)
    : `${proc}/${isAbsolute(bound) ? "root" : "cwd"}/${bound}`;
  const names = await namesIn(folder).catch((): string[] => []);
  // A process that is starting on this mount has bound its socket, but may not listen yet.
  if (row.split(/ +/)[3] !== "00010000" || !names.some((entry) => entry.startsWith(own.name))) return "none";
  return names.includes(name) ? "linked" : "unlinked";
}

/** Returns true if the process is stopped and older than its claim, so that its PID was not reused. Null if unknown. */
function isSuspended({ pid, createdAtMs }: Claimant): Promise<boolean | null> {
  const { execFile } = process.getBuiltinModule("node:child_process");
  const claimAgeMs = Date.now() - createdAtMs;
  return new Promise<boolean | null>((resolve) => {
    execFile(
      "/bin/ps",
      ["-o", "stat=", "-o", "etime=", "-p", `${pid}`],
      { timeout: PS_TIMEOUT_MS },
      (_error, output) => {
        const [, state, days = 0, hours = 0, minutes, seconds] =
          /^(\S+) +(?:(\d+)-)?(?:(\d+):)?(\d+):(\d+)$/.exec(output.trim()) ?? [];
        if (state === undefined) return resolve(exists(pid) ? null : false);
        const ageMs = (((Number(days) * 24 + Number(hours)) * 60 + Number(minutes)) * 60 + Number(seconds)) * 1000;
        resolve(/^t/i.test(state) && ageMs + START_TIME_SLACK_MS >= claimAgeMs);
      },
    );
  }).catch(() => null);
}
