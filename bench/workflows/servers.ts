/** Starts a subject's server, with fsync. The server is stopped when this process exits. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { chownSync, mkdtempSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { networkInterfaces } from "node:os";
import { dirname, join } from "node:path";
import { POSTGRES } from "../../test/support/postgres-server.ts";
import { httpUrl, type Ports, routeTo, type Subject } from "./plan.ts";

interface Setup {
  readonly project: string;
  readonly directory: string;
  readonly ports: Ports;
}

interface Command {
  readonly program: string;
  readonly args: readonly string[];
  readonly user?: { readonly uid: number; readonly gid: number } | undefined;
}

export function startServer({ name, server }: Subject, project: string, ports: Ports): ChildProcess {
  const directory = mkdtempSync(join(project, "data-"));
  const { program, args, user } = { member, restate, postgres }[server]({ project, directory, ports });
  const log = join(directory, "log");
  const child = spawn(program, args, { cwd: directory, stdio: ["ignore", "ignore", openSync(log, "a")], ...user });
  process.on("exit", () => child.kill(server === "postgres" ? "SIGQUIT" : "SIGKILL"));
  return child.on("exit", (code, signal) => {
    throw new Error(`the server of ${name} exited with ${code ?? signal}\n${readFileSync(log, "utf8")}`);
  });
}

function member({ project, ports }: Setup): Command {
  const args = [
    join(project, "node_modules/quorate/bin/quorate"),
    "serve",
    "--data-dir=data",
    `--listen-client-urls=${httpUrl(ports.client)}`,
    `--advertise-client-urls=${httpUrl(routeTo(ports, "client"))}`,
    `--listen-peer-urls=${httpUrl(ports.peer)}`,
    `--initial-advertise-peer-urls=${httpUrl(ports.peer)}`,
  ];
  return { program: process.execPath, args };
}

function restate({ project, directory, ports }: Setup): Command {
  const interfaces = Object.keys(networkInterfaces()).join(", ");
  if (interfaces !== "lo") {
    throw new Error(`Restate must have only loopback, not "${interfaces}": run npm run bench -- workflows`);
  }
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

/** Unlike the tests' server, it has PostgreSQL's default settings. */
function postgres({ directory, ports }: Setup): Command {
  const [program] = POSTGRES.probe;
  const id = (flag: string): number => Number(execFileSync("id", [flag, "postgres"], { encoding: "utf8" }));
  // PostgreSQL refuses to run as root.
  const user = process.getuid?.() === 0 ? { uid: id("-u"), gid: id("-g") } : undefined;
  if (user !== undefined) chownSync(directory, user.uid, user.gid);
  const args = ["--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", "data"];
  execFileSync(join(dirname(program), "initdb"), args, { cwd: directory, ...user });
  return { program, args: ["-D", "data", "-p", String(ports.client), "-h", "127.0.0.1", "-k", directory], user };
}
