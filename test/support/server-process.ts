/**
 * Runs a third-party server as a child process in a temporary folder. If the tests run as root, the server runs as the
 * configured `user`. All its processes can be killed with SIGKILL, and it can be restarted on its data.
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { chownSync, mkdtempSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const MAX_LOG_LINES = 200;
const SETUP_TIMEOUT_MS = 120_000;

/** Servers to kill when the test process exits. */
const running = new Set<ServerProcess>();

process.once("exit", () => {
  for (const server of running) {
    server.killNow();
    rmSync(server.folder, { recursive: true, force: true, maxRetries: 5 });
  }
});
for (const [signal, code] of [
  ["SIGINT", 130],
  ["SIGTERM", 143],
] as const) {
  process.once(signal, () => process.exit(code));
}

export interface ServerSettings {
  /** The display name, such as `PostgreSQL`. */
  readonly name: string;
  /**
   * The user to run as if the tests run as root, because these servers refuse to run as root. The Debian package
   * creates this user.
   */
  readonly user?: string;
  /** Additional environment variables for the server's processes. */
  readonly env?: Readonly<Record<string, string>>;
}

export class ServerProcess {
  readonly folder: string;
  readonly #settings: ServerSettings;
  readonly #env: NodeJS.ProcessEnv;
  #child: ChildProcess | null = null;
  #log: string[] = [];

  constructor(settings: ServerSettings) {
    this.#settings = settings;
    this.folder = mkdtempSync(join(tmpdir(), `quorate-${settings.name.toLowerCase()}-`));
    // A starting MariaDB deletes all temporary tables in TMPDIR, including those of other servers.
    this.#env = { ...serverEnvironment(), TMPDIR: this.folder, ...settings.env };
    const ids = this.#ids();
    if (ids !== null) chownSync(this.folder, ids.uid, ids.gid);
  }

  get isRunning(): boolean {
    return this.#child !== null;
  }

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  /** The most recent lines of the server's output. */
  get log(): string {
    return this.#log.join("\n");
  }

  /** Runs a setup command to completion, as the server's user. */
  setUp(file: string, args: readonly string[]): void {
    const [command, ...rest] = this.#asUser(file, args);
    execFileSync(command, rest, {
      cwd: this.folder,
      env: this.#env,
      stdio: ["ignore", "pipe", "pipe"],
      timeout: SETUP_TIMEOUT_MS,
    });
  }

  start(file: string, args: readonly string[]): void {
    if (this.#child !== null) throw new Error(`${this.#settings.name} is running as process ${this.#child.pid}`);
    const [command, ...rest] = this.#asUser(file, args);
    const child = spawn(command, rest, { cwd: this.folder, env: this.#env, stdio: ["ignore", "pipe", "pipe"] });
    this.#child = child;
    running.add(this);
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8").on("data", (text: string) => {
        this.#log = [...this.#log, ...text.trimEnd().split("\n")].slice(-MAX_LOG_LINES);
      });
    }
    child.once("exit", (code, signal) => {
      this.#log.push(`[ended: ${signal ?? `exit code ${code}`}]`);
      running.delete(this);
      if (this.#child === child) this.#child = null;
    });
  }

  /** Kills the server and its child processes with SIGKILL, and waits for it to exit. */
  async kill(): Promise<void> {
    const child = this.#child;
    if (child === null) return;
    const ended = once(child, "exit");
    this.killNow();
    await ended;
  }

  killNow(): void {
    const pid = this.#child?.pid;
    if (pid === undefined) return;
    // Kills the parent last, because its children can only be found while it is alive.
    for (const one of [...childrenOf(pid), pid]) {
      try {
        process.kill(one, "SIGKILL");
      } catch {
        // The process has already exited.
      }
    }
  }

  /** Kills the server and deletes its data. */
  async remove(): Promise<void> {
    await this.kill();
    rmSync(this.folder, { recursive: true, force: true });
  }

  #asUser(file: string, args: readonly string[]): [string, ...string[]] {
    const ids = this.#ids();
    if (ids === null) return [file, ...args];
    return ["setpriv", `--reuid=${ids.uid}`, `--regid=${ids.gid}`, "--clear-groups", "--", file, ...args];
  }

  /** Returns the user and group IDs to switch to, or null if no user is configured or this process is not root. */
  #ids(): { readonly uid: number; readonly gid: number } | null {
    const { user } = this.#settings;
    if (user === undefined || process.getuid?.() !== 0) return null;
    const [, , uid, gid] =
      new RegExp(`^${user}:.*$`, "m").exec(readFileSync("/etc/passwd", "utf8"))?.[0].split(":") ?? [];
    if (uid === undefined || gid === undefined)
      throw new Error(`there is no user ${user}: install the server's package`);
    return { uid: Number(uid), gid: Number(gid) };
  }
}

/** Returns the PIDs of a process's direct children. Linux only. */
function childrenOf(parent: number): number[] {
  return readdirSync("/proc")
    .filter((entry) => /^\d+$/.test(entry))
    .map(Number)
    .filter((pid) => {
      try {
        const afterName = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1) ?? "";
        return Number(afterName.split(" ")[1]) === parent;
      } catch {
        return false;
      }
    });
}

/** Returns this process's environment without QUORATE_* and ETCD_*, which a server would read as its own settings. */
export function serverEnvironment(): NodeJS.ProcessEnv {
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^(QUORATE|ETCD)_/.test(name)));
}
