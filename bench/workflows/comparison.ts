/** Starts the subjects, alternates between them, and prints a table for each load. Runs in the network namespace. */
import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { median } from "../median.ts";
import { formatNumber, table } from "../table.ts";
import { Link } from "./link.ts";
import {
  CALLERS_FILE,
  type Load,
  type Plan,
  type Ports,
  type RunRequest,
  routeTo,
  type Subject,
  type Timing,
} from "./plan.ts";
import { startServer } from "./servers.ts";
import { trackUsage } from "./usage.ts";

/** All ports are free in a new namespace. */
const FIRST_PORT = 24_000;
const PROXY_OFFSET = 5;
const MIN_WORKFLOWS = 10;
const RESPONSE_TIMEOUT_MS = 120_000;
const COLUMNS = [
  "per second",
  "p50 ms",
  "p99 ms",
  "CPU ms",
  "of server",
  "commits",
  "wake-ups",
  "round trip ms",
] as const;
const RATIOS = ["per second", "p50 ms", "CPU ms"] as const;

type Run = Readonly<Record<(typeof COLUMNS)[number], number>>;

interface Setup extends Pick<Running, "subject" | "server"> {
  readonly project: string;
  readonly ports: Ports;
}

interface Running {
  readonly subject: Subject;
  readonly server: ChildProcess;
  readonly callers: ChildProcess;
}

const plan = JSON.parse(process.argv[2] ?? "") as Plan;
Object.assign(process.env, { RESTATE_LOGGING: "ERROR", DO_NOT_TRACK: "1", NODE_OPTIONS: "--no-deprecation" });
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
// Each subject adds exit listeners that stop its processes.
process.setMaxListeners(0);

const link = new Link();
const all: Running[] = [];
// The servers come first, because `initdb` blocks this process, and with it the link.
for (const setup of plan.subjects.map((subject, i) => setUp(subject, FIRST_PORT + 10 * i)))
  all.push(await start(setup));
const remote = all.find(({ subject }) => subject.isRemote);
if (remote !== undefined) await link.calibrate(() => ask(remote, "roundTrip"));
for (const load of plan.loads) {
  const runs = new Map<string, Run[]>(plan.subjects.map(({ name }) => [name, []]));
  // The general warm-up does not reach the code of these loads.
  if (load.name === "children" || load.name === "requests") for (const running of all) await measure(running, load);
  for (let round = 0; round < plan.rounds; round++) {
    for (const running of all) runs.get(running.subject.name)?.push(await measure(running, load));
  }
  print(load, runs);
}
process.exit(0);

function setUp(subject: Subject, port: number): Setup {
  const proxyOffset = subject.isRemote ? PROXY_OFFSET : 0;
  const ports = { client: port, admin: port + 1, peer: port + 2, handlers: port + 3, echo: port + 4, proxyOffset };
  const project = subject.isBaseline ? plan.baseline : plan.project;
  return { subject, project, ports, server: startServer(subject, project, ports) };
}

/** Starts a subject's callers, and warms them up. */
async function start({ subject, project, ports, server }: Setup): Promise<Running> {
  for (const name of subject.isRemote ? (["client", "handlers", "echo"] as const) : []) {
    await link.forward(routeTo(ports, name), ports[name], name === "handlers" ? "server" : "application");
  }
  const argument = JSON.stringify({ subject, ports, size: plan.size });
  const callers = fork(join(project, CALLERS_FILE), [argument], { cwd: project });
  process.on("exit", () => callers.kill("SIGKILL"));
  callers.on("exit", (code, signal) => {
    throw new Error(`the callers of ${subject.name} exited with ${code ?? signal}`);
  });
  const running = { subject, server, callers };
  await responseOf(running);
  await ask(running, { load: { name: "five", callers: 16 }, seconds: 0, minWorkflows: plan.warmUp });
  await ask(running, { load: { name: "wait", callers: 64 }, seconds: 0, minWorkflows: plan.warmUp / 5 });
  return running;
}

function ask<T>(running: Running, request: RunRequest | "commits" | "roundTrip"): Promise<T> {
  running.callers.send(request);
  return responseOf(running);
}

async function responseOf<T>({ subject, callers }: Running): Promise<T> {
  const timeoutMs = RESPONSE_TIMEOUT_MS + Math.ceil(1000 * plan.seconds);
  try {
    return (await once(callers, "message", { signal: AbortSignal.timeout(timeoutMs) }))[0] as T;
  } catch (cause) {
    throw new Error(`${subject.name} did not respond within ${timeoutMs} ms: use a smaller load`, { cause });
  }
}

async function measure(running: Running, load: Load): Promise<Run> {
  const roundTripMs = await ask<number>(running, "roundTrip");
  const commitsBefore = await ask<number>(running, "commits");
  const [usedByCallers, usedByServer] = [trackUsage(running.callers.pid), trackUsage(running.server.pid)];
  const { latencies, ms } = await ask<Timing>(running, { load, seconds: plan.seconds, minWorkflows: MIN_WORKFLOWS });
  const [callers, server] = [usedByCallers(), usedByServer()];
  const commits = (await ask<number>(running, "commits")) - commitsBefore;
  const count = latencies.length;
  const sorted = latencies.toSorted((a, b) => a - b);
  const quantile = (p: number): number => sorted[Math.round(p * (count - 1))] ?? Number.NaN;
  return {
    "per second": (1000 * count) / ms,
    "p50 ms": quantile(0.5),
    "p99 ms": quantile(0.99),
    "CPU ms": (callers.cpuMs + server.cpuMs) / count,
    "of server": server.cpuMs / count,
    commits: commits / count,
    "wake-ups": (callers.wakeUps + server.wakeUps) / count,
    "round trip ms": roundTripMs,
  };
}

function print(load: Load, runs: ReadonlyMap<string, readonly Run[]>): void {
  const medianOf = (name: string, column: keyof Run): number => median(runs.get(name)?.map((run) => run[column]) ?? []);
  const rows = plan.subjects.map(({ name, peer }) => {
    const cells = [name, ...COLUMNS.map((column) => formatNumber(medianOf(name, column)))];
    if (peer === undefined || !runs.has(peer)) return cells;
    return [...cells, peer, ...RATIOS.map((column) => (medianOf(name, column) / medianOf(peer, column)).toFixed(2))];
  });
  const title = load.callers === undefined ? load.name : `${load.name}:${load.callers}`;
  const header = [`${title}, per workflow`, ...COLUMNS, "peer", "rate / peer", "p50 / peer", "CPU / peer"];
  console.log(`\n${table([header, ...rows])}`);
}
