/** Starts a subject's server, with fsync. The server is stopped when this process exits. */
import type { ChildProcess } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { type Command, launch, memberCommand, postgresCommand } from "../local-servers.ts";
import { requireOnlyLoopback } from "../namespace.ts";
import { httpUrl, type Ports, routeTo, type Subject } from "./plan.ts";

interface Setup {
  readonly project: string;
  readonly directory: string;
  readonly ports: Ports;
}

export function startServer({ name, server }: Subject, project: string, ports: Ports): ChildProcess {
  return launch(name, project, (directory) => ({ member, restate, postgres })[server]({ project, directory, ports }));
}

function member({ project, ports }: Setup): Command {
  return memberCommand(project, httpUrl(ports.client), httpUrl(ports.peer), httpUrl(routeTo(ports, "client")));
}

function restate({ project, directory, ports }: Setup): Command {
  requireOnlyLoopback("Restate", "workflows");
  const listener = (port: number): string =>
    `bind-address = "127.0.0.1:${port}"\nadvertised-address = "${httpUrl(port)}/"`;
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
  const program = join(project, `node_modules/@restatedev/restate-server-linux-${process.arch}/bin/restate-server`);
  return { program, args: ["--config-file", "restate.toml"] };
}

function postgres({ directory, ports }: Setup): Command {
  return postgresCommand(directory, ports.client);
}
