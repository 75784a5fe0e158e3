import { spawn } from "node:child_process";
import { checkOptions } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { type HealthCheck, TIMING } from "../registry/health.ts";
import type { CheckTiming } from "./check-timing.ts";

/** The maximum number of characters of stderr that are kept for the failure reason. */
const MAX_STDERR_CHARS = 200;

/** Whether the platform has process groups, which allow killing a command together with its children. */
const HAS_PROCESS_GROUPS = process.platform !== "win32";

/**
 * Creates a health check that passes if the command exits with code 0. Its stderr is reported as the failure reason. On
 * timeout, the command and its child processes are killed.
 */
export function commandCheck(command: readonly [string, ...string[]], timing: CheckTiming = {}): HealthCheck {
  command = is.listOf(is.textOrNumber, 1)(command, "commandCheck", "command");
  timing = checkOptions("commandCheck", timing, TIMING);
  const [file, ...args] = command;
  return {
    name: command.join(" "),
    probe: ({ signal }) =>
      new Promise<void>((resolve, reject) => {
        const child = spawn(file, args, {
          stdio: ["ignore", "ignore", "pipe"],
          signal,
          killSignal: "SIGKILL",
          detached: HAS_PROCESS_GROUPS,
        });
        const onAbort = (): void => {
          if (child.pid !== undefined && HAS_PROCESS_GROUPS) killGroup(child.pid);
        };
        signal.addEventListener("abort", onAbort, { once: true });
        let stderr = "";
        child.stderr.setEncoding("utf8").on("data", (text: string) => {
          stderr = (stderr + text).slice(0, MAX_STDERR_CHARS);
        });
        child.once("error", reject);
        child.once("close", (code, killedBy) => {
          // The process has exited, so its PID may be reused and must not be signalled.
          signal.removeEventListener("abort", onAbort);
          if (code === 0) return resolve();
          const exitStatus = code === null ? `killed by ${killedBy}` : `exit code ${code}`;
          reject(new Error(stderr.trim() === "" ? exitStatus : `${exitStatus}: ${stderr.trim()}`));
        });
      }),
    ...timing,
  };
}

function killGroup(id: number): void {
  try {
    process.kill(-id, "SIGKILL");
  } catch {
    // The process group has already exited.
  }
}
