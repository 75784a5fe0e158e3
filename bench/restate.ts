/** Restate's server, with one partition and without telemetry. It still looks up api.github.com, so run it in a namespace. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Command } from "./local-servers.ts";

const SERVER = `@restatedev/restate-server-linux-${process.arch}`;
/** Not in bench/package.json, because the server is large and few benchmarks need it. */
export const RESTATE: readonly string[] = ["@restatedev/restate-sdk@1.18.4", `${SERVER}@1.8.1`];

export function restateCommand(
  project: string,
  directory: string,
  ports: Readonly<Record<"client" | "admin" | "peer", number>>,
): Command {
  const listener = (port: number): string =>
    `bind-address = "127.0.0.1:${port}"\nadvertised-address = "http://127.0.0.1:${port}/"`;
  const config = [
    "disable-telemetry = true",
    'listen-mode = "tcp"',
    'bind-ip = "127.0.0.1"',
    'advertised-host = "127.0.0.1"',
    'log-filter = "error"',
    "default-num-partitions = 1",
    listener(ports.peer),
    "[ingress]",
    listener(ports.client),
    "[admin]",
    "disable-web-ui = true",
    listener(ports.admin),
  ];
  writeFileSync(join(directory, "restate.toml"), config.join("\n"));
  const program = join(project, "node_modules", SERVER, "bin/restate-server");
  return { program, args: ["--config-file", "restate.toml"] };
}
