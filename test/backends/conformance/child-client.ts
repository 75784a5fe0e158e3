/**
 * Runs a script from `programs/`, or the script at a URL, in a child process. Reads its reports, which are JSON lines
 * on stdout.
 */
import assert from "node:assert/strict";
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { within } from "../../support/eventually.ts";
import type { Address } from "./fixture.ts";

export class ChildClient<Report> implements AsyncDisposable {
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #lines: AsyncIterator<string>;
  readonly #closed: Promise<unknown>;
  #stderr = "";

  constructor(program: "holder" | "contender" | URL, module: URL, address: Address, args: readonly string[]) {
    const file = fileURLToPath(program instanceof URL ? program : new URL(`./programs/${program}.ts`, import.meta.url));
    this.#child = spawn(process.execPath, [file, String(module), JSON.stringify(address), ...args]);
    this.#closed = once(this.#child, "close");
    this.#lines = createInterface(this.#child.stdout)[Symbol.asyncIterator]();
    this.#child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#stderr += text;
    });
  }

  /** Returns the next report. Throws if the program exits first. */
  async next(): Promise<Report> {
    const line = await this.#lines.next();
    if (line.done !== true) return JSON.parse(line.value) as Report;
    await this.#closed;
    throw new Error(`the child process exited (${this.#child.signalCode ?? this.#child.exitCode}): ${this.#stderr}`);
  }

  /** Yields the remaining reports. Throws unless the program exits with status 0 or the test has sent it a signal. */
  async *reports(): AsyncGenerator<Report> {
    for await (const line of { [Symbol.asyncIterator]: () => this.#lines }) yield JSON.parse(line) as Report;
    await this.#closed;
    if (!this.#child.killed) await this.succeeded();
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Waits until the program exits by itself with status 0. */
  async succeeded(): Promise<void> {
    await within("the child process exits", 7_000, this.#closed);
    assert.equal(this.#child.exitCode, 0, this.#stderr);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.signal("SIGKILL");
    await this.#closed;
  }
}
