// Approximates exec(): the child process gets the terminal and the signals, and this process exits with its status.
import { spawn } from "node:child_process";
import { constants } from "node:os";

const FORWARDED = ["SIGINT", "SIGTERM", "SIGHUP"];

/**
 * Starts `command` with this process's stdin, stdout and stderr. This process then exits with the child's exit code, or
 * by the signal that killed the child.
 *
 * @param {string} command path of an executable
 * @param {readonly string[]} args
 * @param {import("node:child_process").SpawnOptions} [options] cwd and env, as for spawn
 * @returns {import("node:child_process").ChildProcess}
 */
export function runInForeground(command, args, options = {}) {
  const child = spawn(command, args, { ...options, stdio: "inherit" });
  for (const signal of FORWARDED) {
    process.on(signal, () => {
      // The terminal sends Ctrl-C to the whole foreground process group, so the child already has this signal. It would
      // mistake a forwarded copy for a second Ctrl-C.
      if (signal === "SIGINT" && process.stdin.isTTY) return;
      // On Windows, signals come only from the console, which the child shares, and `kill` would end it abruptly.
      if (process.platform !== "win32") child.kill(signal);
    });
  }
  child.on("error", (error) => {
    process.stderr.write(`quorate: cannot start ${command}: ${error.message}\n`);
    process.exit(2);
  });
  child.on("exit", (code, signal) => {
    if (signal === null) process.exit(code ?? 1);
    for (const name of FORWARDED) process.removeAllListeners(name);
    // Raise the same signal, so that the parent sees it. If it is not fatal here, exit with the shell's code for it.
    process.exitCode = 128 + (constants.signals[signal] ?? 0);
    process.kill(process.pid, signal);
  });
  return child;
}
