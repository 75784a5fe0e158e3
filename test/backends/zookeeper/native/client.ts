/** Runs Curator or kazoo in a child process, which prints one line for each command. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fromPip, type Installable } from "../../../support/install.ts";
import { JAVA_OPTIONS } from "../server.ts";

export const KAZOO: Installable = fromPip("kazoo", ["kazoo==2.11.0"]);

/**
 * The recipes that the native client can acquire. Its semaphore has two permits, and its election value is `native`.
 */
export type Recipe = "lock" | "read" | "write" | "semaphore" | "elect";

export interface NativeClient {
  /**
   * Sends a command and returns its output line. A `Recipe` command waits up to `amount` milliseconds and returns
   * `true` if it acquired. `release` releases, `leader` returns the leader's value, and `add` adds `amount` to a
   * counter.
   * `rate` (kazoo only) returns the lock cycles per second of `amount` threads, measured for one second.
   */
  call(command: Recipe | "release" | "leader" | "add" | "rate", name: string, amount?: number): Promise<string>;
  stop(): Promise<void>;
}

export function startNativeClient(dialect: "curator" | "kazoo", address: string): NativeClient {
  const [file, args] =
    dialect === "curator"
      ? ["java", [...JAVA_OPTIONS, join(import.meta.dirname, "CuratorClient.java")]]
      : [join(KAZOO.directory, "bin", "python"), [join(import.meta.dirname, "kazoo_client.py")]];
  const child = spawn(file, [...args, address], { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    async call(command, name, amount = 0) {
      child.stdin.write(`${command}\t/${name}\t${amount}\n`);
      return (await lines.next()).value ?? assert.fail(`${dialect} exited during ${command} ${name}`);
    },
    async stop() {
      child.kill("SIGKILL");
      await exited;
    },
  };
}
