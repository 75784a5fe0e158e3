/** A process that is started again whenever it ends, as under systemd or Kubernetes. */
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { type Demo, kill, root, spawnChild } from "../../methods/support/demo.ts";
import { until } from "../../methods/support/until.ts";

export function say(line: string): void {
  console.log(`${process.uptime().toFixed(1).padStart(6)} s  ${line}`);
}

export class Supervised {
  readonly name: string;
  /** How often it has exited with an error of its own while it was serving. */
  crashes = 0;
  #child: ChildProcess | undefined;
  #isReady = false;

  /** `args` begins with the name of a program in examples/. */
  constructor(demo: Demo, name: string, args: readonly string[], variables: NodeJS.ProcessEnv = {}) {
    this.name = name;
    demo.defer(async () => {
      if (this.#child !== undefined) await kill(this.#child);
    });
    void this.#supervise(demo, args, variables);
  }

  async ready(): Promise<void> {
    await until(`${this.name} to start`, async () => this.#isReady);
  }

  async restart(signal: "SIGKILL" | "SIGTERM"): Promise<void> {
    await this.ready();
    const child = this.#child;
    child?.kill(signal);
    await until(`${this.name} to stop`, async () => this.#child !== child);
    await this.ready();
  }

  async freeze(ms: number): Promise<void> {
    this.#child?.kill("SIGSTOP");
    await sleep(ms);
    this.#child?.kill("SIGCONT");
  }

  async #supervise(demo: Demo, args: readonly string[], variables: NodeJS.ProcessEnv): Promise<void> {
    const report = (line: string): void => {
      if (!demo.isClosing) say(`  ${this.name}: ${line}`);
    };
    while (!demo.isClosing) {
      const child = spawnChild(process.execPath, [join(root, "scripts/example.mjs"), ...args], variables);
      this.#child = child;
      for (const input of [child.stdout, child.stderr])
        if (input !== null) createInterface({ input }).on("line", report);
      child.once("message", () => {
        this.#isReady = this.#child === child;
        report(`serving as process ${child.pid}`);
      });
      await once(child, "exit");
      if (this.#isReady && (child.exitCode ?? 0) !== 0) this.crashes++;
      this.#child = undefined;
      this.#isReady = false;
      await sleep(500);
      report(`exited with ${child.signalCode ?? child.exitCode}, restarting`);
    }
  }
}
