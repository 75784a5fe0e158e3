/** Starts servers on loopback, with fsync. They are stopped when this process exits. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { chownSync, mkdtempSync, openSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { POSTGRES } from "../test/support/postgres-server.ts";

export interface Command {
  readonly program: string;
  readonly args: readonly string[];
  readonly user?: { readonly uid: number; readonly gid: number } | undefined;
  /** The whole environment. By default, that of this process. */
  readonly env?: NodeJS.ProcessEnv;
  readonly stopSignal?: NodeJS.Signals;
}

/** Runs a server in a new directory of `project`. Throws an uncaught error with its log if it exits. */
export function launch(name: string, project: string, commandIn: (directory: string) => Command): ChildProcess {
  const cwd = mkdtempSync(join(project, "data-"));
  const { program, args, user, env = process.env, stopSignal = "SIGKILL" } = commandIn(cwd);
  const log = join(cwd, "log");
  const child = spawn(program, args, { cwd, env, stdio: ["ignore", "ignore", openSync(log, "a")], ...user });
  process.on("exit", () => child.kill(stopSignal));
  return child.on("exit", (code, signal) => {
    throw new Error(`the server of ${name} exited with ${code ?? signal}\n${readFileSync(log, "utf8")}`);
  });
}

/** One member, from the package that is installed in `project`. */
export function memberCommand(project: string, url: string, peerUrl: string, advertisedUrl: string = url): Command {
  const args = [
    join(project, "node_modules/quorate/bin/quorate"),
    "serve",
    "--data-dir=data",
    `--listen-client-urls=${url}`,
    `--advertise-client-urls=${advertisedUrl}`,
    `--listen-peer-urls=${peerUrl}`,
    `--initial-advertise-peer-urls=${peerUrl}`,
  ];
  return { program: process.execPath, args };
}

/** Creates the data directory. Unlike the tests' server, it has PostgreSQL's default settings, apart from `flags`. */
export function postgresCommand(directory: string, port: number, flags: readonly string[] = []): Command {
  const [program] = POSTGRES.probe;
  const id = (flag: string): number => Number(execFileSync("id", [flag, "postgres"], { encoding: "utf8" }));
  // PostgreSQL refuses to run as root.
  const user = process.getuid?.() === 0 ? { uid: id("-u"), gid: id("-g") } : undefined;
  if (user !== undefined) chownSync(directory, user.uid, user.gid);
  const init = ["--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", "data"];
  execFileSync(join(dirname(program), "initdb"), init, { cwd: directory, ...user });
  const args = ["-D", "data", "-p", String(port), "-h", "127.0.0.1", "-k", directory, ...flags];
  return { program, args, user, stopSignal: "SIGQUIT" };
}
