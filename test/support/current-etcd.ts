/** etcd 3.7, built from the Go module that `tools/etcd` pins. Debian ships 3.4. Clusters select it with the target `etcd-current`. */
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname } from "node:path";
import { fileURLToPath } from "node:url";
import { INSTALL_TIMEOUT_MS, type Program } from "./programs.ts";

export const CURRENT_ETCD_PATH: string = fileURLToPath(new URL("../../tools/etcd/etcd", import.meta.url));

export const CURRENT_ETCD: Program = {
  name: "etcd 3.7",
  advice: "building it needs Go 1.27 and flock on PATH",
  install() {
    if (existsSync(CURRENT_ETCD_PATH)) return;
    console.error(`building ${CURRENT_ETCD_PATH}`);
    // Test files run in parallel. They must neither build at the same time, nor find a partly written binary.
    // The lock is on the directory, because Go itself locks go.mod.
    const build = "[ -e etcd ] || { go build -buildvcs=false -o etcd.partial && mv etcd.partial etcd; }";
    const cwd = dirname(CURRENT_ETCD_PATH);
    execFileSync("flock", [".", "sh", "-c", build], { cwd, stdio: ["ignore", 2, 2], timeout: INSTALL_TIMEOUT_MS });
  },
  probe: [CURRENT_ETCD_PATH, "--version"],
};
