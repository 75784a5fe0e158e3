/** Starts the programs of examples/languages. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";

export const EXAMPLES = join(import.meta.dirname, "../../../examples/languages");

/** Runs a program until the test ends. `kill` sends it SIGKILL, and `start` runs it again. */
export function service(t, [file, ...args], env) {
  let child;
  let exited;
  const start = () => {
    child = spawn(file, args, { env: { ...process.env, no_proxy: "127.0.0.1", ...env }, stdio: "ignore" });
    exited = once(child, "exit");
  };
  const kill = async () => {
    child.kill("SIGKILL");
    await exited;
  };
  start();
  t.after(kill);
  return { start, kill };
}
