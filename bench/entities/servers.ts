/** Starts a subject's servers, with fsync. They are stopped when this process exits. */
import type { ChildProcess } from "node:child_process";
import { join } from "node:path";
import { type Command, launch, memberCommand, postgresCommand } from "../local-servers.ts";
import { requireOnlyLoopback } from "../namespace.ts";
import { post, untilUp } from "../peers.ts";
import { restateCommand } from "../restate.ts";
import { httpUrl, postgresUrl } from "../workflows/plan.ts";
import { HANDLERS_FILE, type Subject } from "./plan.ts";
import { workerdCommand } from "./workerd.ts";

export interface Servers {
  readonly urls: readonly string[];
  readonly processes: readonly ChildProcess[];
}

/** @param port the first of ten free ports */
export async function startServers(subject: Subject, project: string, port: number): Promise<Servers> {
  requireOnlyLoopback(subject, "entities");
  const start = (commandIn: (directory: string) => Command): ChildProcess => launch(subject, project, commandIn);
  const urls = [httpUrl(port)];
  switch (subject) {
    case "member":
    case "three": {
      const members = Array.from({ length: subject === "three" ? 3 : 1 }, (_, at) => ({
        name: `m${at}`,
        url: httpUrl(port + 2 * at),
        peerUrl: httpUrl(port + 2 * at + 1),
      }));
      const cluster = members.map(({ name, peerUrl }) => `${name}=${peerUrl}`).join(",");
      const processes = members.map(({ name, url, peerUrl }) => {
        const { program, args } = memberCommand(project, url, peerUrl);
        return start(() => ({ program, args: [...args, `--name=${name}`, `--initial-cluster=${cluster}`] }));
      });
      return { urls: members.map(({ url }) => url), processes };
    }
    case "postgres":
      return { urls: [postgresUrl(port)], processes: [start((directory) => postgresCommand(directory, port))] };
    case "workerd":
      return { urls, processes: [start((directory) => workerdCommand(project, directory, port))] };
    case "restate": {
      const ports = { client: port, admin: port + 1, peer: port + 2, handlers: port + 3 };
      const processes = [
        start((directory) => restateCommand(project, directory, ports)),
        start(() => ({ program: process.execPath, args: [join(project, HANDLERS_FILE), String(ports.handlers)] })),
      ];
      await untilUp(() => post(`${httpUrl(ports.admin)}/deployments`, { uri: httpUrl(ports.handlers) }));
      return { urls, processes };
    }
  }
}
