/** Runs a child process under the imitation of macOS in `as-macos.cjs`. */
import { once } from "node:events";
import { connect } from "node:net";
import { join } from "node:path";
import { missing } from "./programs.ts";

/** Returns the reason to skip tests that use the imitation, or false. */
export function missingMacosImitation(): string | false {
  if (process.platform !== "linux") return "the imitation of macOS needs Linux";
  return (
    missing({ name: "flock", package: "util-linux", probe: ["flock", "--version"] }) ||
    missing({ name: "ps", package: "procps", probe: ["/bin/ps", "--version"] })
  );
}

/** Returns the child's environment variables. `locks` says what the file system does with O_EXLOCK. */
export function asMacos(locks: "granted" | "ignored" | "refused" = "granted"): Record<string, string> {
  return {
    NODE_OPTIONS: `--require ${JSON.stringify(join(import.meta.dirname, "as-macos.cjs"))}`,
    AS_MACOS_LOCKS: locks,
  };
}

/** Connects to a suspended process's socket until the kernel accepts no more. */
export async function fillBacklog(path: string): Promise<void> {
  for (;;) {
    const socket = connect(path);
    try {
      await once(socket, "connect");
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "EAGAIN") return;
      throw error;
    } finally {
      socket.destroy();
    }
  }
}
