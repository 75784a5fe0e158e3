/** Runs the examples that start a whole system: the bank, the chat and the auction. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { root } from "./page.ts";

export const LIMIT = { timeout: 900_000 };

export interface Run {
  readonly child: ChildProcess;
  /** Waits for output, and returns the pattern's first group. */
  printed(pattern: RegExp): Promise<string>;
  /** Checks the exit code, and that no process or data remains. Returns the output. */
  exited(code: number): Promise<string>;
}

export function startBank(t: TestContext, flags: readonly string[], variables: NodeJS.ProcessEnv = {}): Run {
  return startSystem(t, "bank", 9, flags, variables);
}

/** @param processes how many named processes the example starts */
export function startSystem(
  t: TestContext,
  example: string,
  processes: number,
  flags: readonly string[],
  variables: NodeJS.ProcessEnv = {},
): Run {
  const child = spawn(process.execPath, [join(root, "scripts/example.mjs"), example, ...flags], {
    env: { ...process.env, ...variables },
  });
  const closed = once(child, "close");
  t.after(async () => {
    child.kill();
    await closed;
  });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk: Buffer) => (output += chunk.toString()));

  return {
    child,
    async printed(pattern: RegExp): Promise<string> {
      while (!pattern.test(output)) {
        assert.equal(child.exitCode ?? child.signalCode, null, output);
        await Promise.race([once(child.stdout, "data"), closed]);
      }
      return pattern.exec(output)?.[1] ?? "";
    },
    async exited(code: number): Promise<string> {
      await closed;
      assert.equal(child.exitCode, code, output);
      const pids = new Map(
        Array.from(output.matchAll(/(\S+): serving as process (\d+)/g), ([, name, pid]) => [name, pid]),
      );
      assert.equal(pids.size, processes, output);
      for (const pid of pids.values()) assert.throws(() => process.kill(Number(pid), 0), { code: "ESRCH" });
      assert.ok(!existsSync(/temporary data in (.*)/.exec(output)?.[1] ?? root));
      return output;
    },
  };
}
