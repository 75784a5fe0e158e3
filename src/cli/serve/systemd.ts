/**
 * Implements systemd's readiness protocol, sd_notify(3).
 *
 * By default systemd accepts `READY=1` only from the service's main process, on a Unix datagram socket, which Node
 * cannot create. So the process replaces itself with Perl or Python, which connects the socket and replaces itself with
 * Node again. The PID stays the same, and Node writes to the inherited descriptor.
 */
import { execFile, spawnSync } from "node:child_process";
import { closeSync, existsSync, write } from "node:fs";
import { delimiter, isAbsolute, join } from "node:path";
import { promisify } from "node:util";
import type { Logger } from "../../environment.ts";
import { runtime } from "../../shared/node/runtime.ts";

/** Set by the launcher to `PID:descriptor`. The descriptor is empty if it could not connect. */
const HANDOFF = "NOTIFY_SOCKET_HANDOFF";
const HELPER_TIMEOUT_MS = 30_000;

const PERL = `
use Socket;
exit 0 unless @ARGV;
$^F = 1 << 20; # Descriptors up to this number survive exec.
(my $path = $ENV{NOTIFY_SOCKET}) =~ s/^@/\\0/;
my $address = pack("S", AF_UNIX) . $path; # Padding would become part of an abstract name.
my $socket;
my $connected = socket($socket, AF_UNIX, SOCK_DGRAM, 0) && connect($socket, $address);
$ENV{${HANDOFF}} = $$ . ":" . ($connected ? fileno($socket) : "");
exec { $ARGV[0] } @ARGV or die "cannot run $ARGV[0]: $!";`;

const PYTHON = `
import os, socket, sys
if len(sys.argv) < 2: sys.exit(0)
path = os.environ["NOTIFY_SOCKET"]
try:
    s = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    s.connect("\\0" + path[1:] if path[0] == "@" else path)
    s.set_inheritable(True)
    fd = s.fileno()
except OSError:
    fd = ""
os.environ["${HANDOFF}"] = "%d:%s" % (os.getpid(), fd)
os.execv(sys.argv[1], sys.argv[1:])`;

const LAUNCHERS = [
  ["perl", "-e", PERL, "--"],
  ["python3", "-I", "-S", "-c", PYTHON],
] as const;

/**
 * Returns a command that connects to `NOTIFY_SOCKET` and then executes its arguments. Returns an empty array if the
 * launcher has already run or cannot be used.
 */
export function notifyLauncher(): readonly string[] {
  if (process.platform !== "linux" || handoff() !== null) return [];
  const directories = (process.env["PATH"] ?? "/usr/bin").split(delimiter).filter(isAbsolute);
  for (const [name, ...args] of LAUNCHERS) {
    const file = directories.map((directory) => join(directory, name)).find(existsSync);
    if (file === undefined) continue;
    // Do a trial run first, because this process could not recover after exec if the interpreter lacks its socket
    // module.
    if (spawnSync(file, args, { stdio: "ignore", timeout: HELPER_TIMEOUT_MS }).status === 0) return [file, ...args];
  }
  return [];
}

/** Sends `READY=1`, and warns if systemd may not accept it. Never rejects. */
export async function notifyReady(logger: Logger): Promise<void> {
  const { NOTIFY_SOCKET: socket, SYSTEMD_EXEC_PID: mainPid } = process.env;
  const failed = `cannot send READY=1 to NOTIFY_SOCKET=${socket}, so a Type=notify unit will time out`;
  const descriptor = handoff();
  const remedy =
    descriptor === null
      ? `install perl or python3${runtime() === "Node" ? "" : ` and use Node instead of ${runtime()}`}`
      : "check that the socket exists and that this user can write to it";
  try {
    if (descriptor === null || descriptor === "") {
      await promisify(execFile)("systemd-notify", ["--ready"], { timeout: HELPER_TIMEOUT_MS });
      logger.warn(
        {},
        `sent READY=1 through systemd-notify: if the Type=notify unit times out, set NotifyAccess=all, or ${remedy}`,
      );
      return;
    }
    await promisify(write)(Number(descriptor), "READY=1");
    closeSync(Number(descriptor));
  } catch (error) {
    return logger.warn({ error }, `${failed}: ${remedy}, or set Type=exec`);
  }
  if (mainPid === undefined || mainPid === String(process.pid)) return logger.info({}, "sent READY=1 to systemd");
  logger.warn(
    {},
    `sent READY=1, but systemd started process ${mainPid}, not ${process.pid}: if the Type=notify unit times out, set NotifyAccess=all, or start quorate without a wrapper`,
  );
}

/**
 * Returns the descriptor that the launcher passed on, or null if no launcher has run. The PID check rejects a variable
 * inherited from another process.
 */
function handoff(): string | null {
  const [pid, descriptor = ""] = (process.env[HANDOFF] ?? "").split(":");
  return pid === String(process.pid) ? descriptor : null;
}
