/**
 * A member that runs as a child process. It can be killed, paused with SIGSTOP, and restarted on its data.
 *
 * Each member has its own process group, so that a signal also reaches any process that it has spawned.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { MemberClient } from "./member-client.ts";
import { serverEnvironment } from "./server-process.ts";
import { type MemberSettings, serveCommand, type TargetName } from "./target.ts";

const MAX_LOG_LINES = 400;

/** Process groups to kill when the test process exits. */
const running = new Set<number>();

process.once("exit", () => {
  for (const group of running) signalGroup(group, "SIGKILL");
});
for (const [signal, code] of [
  ["SIGINT", 130],
  ["SIGTERM", 143],
] as const) {
  process.once(signal, () => process.exit(code));
}

export class MemberProcess {
  readonly settings: MemberSettings;
  readonly client: MemberClient;
  readonly #target: TargetName;
  readonly #env: Readonly<Record<string, string>>;
  #child: ChildProcess | null = null;
  #log: string[] = [];

  /** `env` holds additional environment variables for the process. */
  constructor(target: TargetName, settings: MemberSettings, env: Readonly<Record<string, string>> = {}) {
    this.#target = target;
    this.#env = env;
    this.settings = settings;
    this.client = new MemberClient(this.endpoint);
  }

  get name(): string {
    return this.settings.name;
  }

  /** The gRPC client endpoint, such as `127.0.0.1:2379`. */
  get endpoint(): string {
    return new URL(this.settings.listenClientUrl).host;
  }

  get isRunning(): boolean {
    return this.#child !== null;
  }

  /** Process id; null while it is not running. */
  get pid(): number | null {
    return this.#child?.pid ?? null;
  }

  /** The most recent lines of the member's output, across restarts. */
  get log(): string {
    return this.#log.join("\n");
  }

  start(): void {
    if (this.#child !== null) throw new Error(`${this.name} is already running as process ${this.#child.pid}`);
    const { file, args } = serveCommand(this.#target, this.settings);
    const child = spawn(file, args, {
      detached: true,
      stdio: ["ignore", "pipe", "pipe"],
      env: { ...serverEnvironment(), ...this.#env },
    });
    this.#child = child;
    const group = child.pid;
    if (group !== undefined) running.add(group);
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding("utf8");
      stream.on("data", (text: string) => this.#appendLog(text));
    }
    child.once("error", (error) => {
      this.#appendLog(`cannot start ${file}: ${error.message}`);
      // A failed spawn emits no "exit", so end() must not wait for one.
      if (this.#child === child) this.#child = null;
    });
    child.once("exit", (code, signal) => {
      this.#appendLog(`[ended: ${signal ?? `exit code ${code}`}]`);
      if (group !== undefined) {
        // Kills leftover child processes, so that they cannot write to the data directory after a restart.
        signalGroup(group, "SIGKILL");
        running.delete(group);
      }
      if (this.#child === child) this.#child = null;
    });
  }

  /**
   * Sends `signal` and waits for the process to exit. With SIGKILL, the member flushes nothing and does not notify its
   * peers.
   */
  async end(signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    const child = this.#child;
    if (child === null) return;
    const ended = once(child, "exit");
    signalGroup(child.pid as number, signal);
    await ended;
  }

  /** Freezes the process with SIGSTOP. Its connections stay open. */
  pause(): void {
    this.#signal("SIGSTOP");
  }

  resume(): void {
    this.#signal("SIGCONT");
  }

  /** Returns the resident memory of the member's process group in bytes, or 0 if it is not running. Linux only. */
  residentBytes(): number {
    const group = this.pid;
    if (group === null) return 0;
    let bytes = 0;
    for (const pid of readdirSync("/proc").filter((entry) => /^\d+$/.test(entry))) {
      try {
        const afterName = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ").at(-1) ?? "";
        if (Number(afterName.split(" ")[2]) !== group) continue;
        const resident = /^VmRSS:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"));
        bytes += Number(resident?.[1] ?? 0) * 1024;
      } catch {
        // The process exited while it was being inspected.
      }
    }
    return bytes;
  }

  #signal(signal: NodeJS.Signals): void {
    const pid = this.pid;
    if (pid === null) throw new Error(`${this.name} is not running, ${signal} cannot be sent`);
    signalGroup(pid, signal);
  }

  #appendLog(text: string): void {
    this.#log.push(...text.trimEnd().split("\n"));
    if (this.#log.length > MAX_LOG_LINES) this.#log = this.#log.slice(-MAX_LOG_LINES);
  }
}

function signalGroup(group: number, signal: NodeJS.Signals): void {
  try {
    process.kill(-group, signal);
  } catch {
    // The process group has already exited.
  }
}
