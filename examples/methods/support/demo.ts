/** Runs the child processes of a demonstration, and removes them and their data when it ends. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { flushCompileCache } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";

export const root: string = join(import.meta.dirname, "../../..");

export class Demo implements AsyncDisposable {
  readonly directory: string = mkdtempSync(join(tmpdir(), "quorate-demo-"));
  readonly #cleanups: (() => Promise<void>)[] = [];
  #closing: Promise<void> | undefined;
  #isExiting = false;
  readonly #handlers = Object.entries({
    SIGHUP: () => this.#exit(129),
    SIGINT: () => this.#exit(130),
    SIGTERM: () => this.#exit(143),
    uncaughtException: (error: unknown) => {
      if (!this.#isExiting) console.error(error);
      this.#exit(1);
    },
  });

  constructor() {
    for (const [event, handler] of this.#handlers) process.on(event, handler);
  }

  get isClosing(): boolean {
    return this.#closing !== undefined;
  }

  /** Runs `cleanup` when the demonstration ends, also on Ctrl-C. The last one added runs first. */
  defer(cleanup: () => Promise<void>): void {
    this.#cleanups.push(cleanup);
  }

  /** Starts a program. If it exits before it is stopped, the demonstration fails with the program's output. */
  spawn(
    file: string,
    args: readonly string[],
    variables: NodeJS.ProcessEnv = {},
    stop: typeof kill = kill,
  ): ChildProcess {
    const child = spawnChild(file, args, variables);
    let output = "";
    for (const stream of [child.stdout, child.stderr])
      stream?.on("data", (chunk: Buffer) => (output += chunk.toString()));
    child.on("close", (code, signal) => {
      if (child.killed || this.#closing !== undefined) return;
      console.error(`${file} ${args.join(" ")} exited with ${signal ?? code}\n${output}`);
      this.#exit(1);
    });
    this.#cleanups.push(async () => {
      if (child.exitCode === null && child.signalCode === null) await stop(child);
    });
    return child;
  }

  /** Starts a program of ../processes, and waits until it calls `ready()`. */
  async start(name: string, ...args: readonly string[]): Promise<ChildProcess> {
    const child = this.spawn(process.execPath, [
      join(root, "scripts/example.mjs"),
      `methods/processes/${name}`,
      ...args,
    ]);
    await once(child, "message");
    return child;
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    while (this.#cleanups.length > 0) await this.#cleanups.pop()?.();
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
    // A later demonstration in this process must be able to clean up before it exits.
    if (!this.#isExiting) for (const [event, handler] of this.#handlers) process.off(event, handler);
  }

  #exit(code: number): void {
    // Calls in flight fail as their servers stop, which is not worth reporting.
    this.#isExiting = true;
    void this[Symbol.asyncDispose]().finally(() => process.exit(code));
  }
}

/** Starts a program with piped output. The caller must stop it. */
export function spawnChild(file: string, args: readonly string[], variables: NodeJS.ProcessEnv): ChildProcess {
  // Settings for your own cluster must not reach these processes.
  const inherited = Object.entries(process.env).filter(([name]) => !/^(QUORATE|ETCD|ETCDCTL)_/.test(name));
  const NODE_COMPILE_CACHE = join(root, "node_modules/.cache/compiled");
  return spawn(file, args, {
    env: { NODE_COMPILE_CACHE, ...Object.fromEntries(inherited), ...variables },
    stdio: ["ignore", "pipe", "pipe", file === process.execPath ? "ipc" : "ignore"],
  });
}

/** Ends a process as a crash would: it cannot flush, release or deregister anything. */
export async function kill(child: ChildProcess): Promise<void> {
  child.kill("SIGKILL");
  await once(child, "exit");
}

/** Lets the parent's `start()` return, and keeps this process alive for as long as the parent. */
export function ready(): void {
  // Later processes start faster with the cache, which Node would write only on a normal exit.
  flushCompileCache();
  process.once("disconnect", () => process.exit());
  process.send?.("ready");
}
