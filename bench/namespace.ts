/** Runs a benchmark in a new network namespace, for peers that listen on every interface or contact the internet. */
import { spawn } from "node:child_process";
import { networkInterfaces } from "node:os";
import { exitWithUsageError } from "./command-line.ts";

/** PostgreSQL deletes files as it exits, which would interrupt the removal of the project. */
const SERVER_EXIT_MS = 1_000;

/** Runs a script with `plan` as JSON in its first argument, and then exits with its code. */
export function runInNamespace(script: string, plan: object): void {
  const flags = process.getuid?.() === 0 ? ["--net"] : ["--net", "--map-current-user", "--keep-caps"];
  const command = [process.execPath, script, JSON.stringify(plan)];
  const child = spawn("unshare", [...flags, "sh", "-c", 'ip link set lo up && exec "$@"', "sh", ...command], {
    stdio: "inherit",
  });
  for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => child.kill(signal));
  child.on("error", ({ message }) => exitWithUsageError(`${message}: use Linux with util-linux and iproute2`));
  child.on("exit", (code) => setTimeout(() => process.exit(code ?? 1), SERVER_EXIT_MS));
}

export function requireOnlyLoopback(peer: string, benchmark: string): void {
  const interfaces = Object.keys(networkInterfaces()).join(", ");
  if (interfaces !== "lo") {
    throw new Error(`${peer} must have only loopback, not "${interfaces}": run npm run bench -- ${benchmark}`);
  }
}
