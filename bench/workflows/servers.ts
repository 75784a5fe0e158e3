/** Starts a subject's server, with fsync. The server is stopped when this process exits. */
import type { ChildProcess } from "node:child_process";
import { type Command, launch, memberCommand, postgresCommand } from "../local-servers.ts";
import { requireOnlyLoopback } from "../namespace.ts";
import { restateCommand } from "../restate.ts";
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
  return restateCommand(project, directory, ports);
}

function postgres({ directory, ports }: Setup): Command {
  return postgresCommand(directory, ports.client);
}
