/** A process with the clients of one library. It responds to each `Request` of its parent. */
import { on } from "node:events";
import { createRequire } from "node:module";
import { join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import type pg from "pg";
import type { Call, Load, Request, RunResponse, Setup, Traffic } from "./plan.ts";

const { library, url, project } = JSON.parse(process.argv[2] ?? "") as Setup;
const require = createRequire(join(project, "package.json"));
const traffic: Traffic = { requests: 0, statements: 0 };
const load =
  library === "quorate" ? (await import("./quorate.ts")).quorate : (await import("./peers.ts")).PEER_LIBRARIES[library];
const connect = load(url, require, traffic);
if (url.startsWith("postgres")) countStatements();

let resources = new AsyncDisposableStack();
/** One for each concurrent caller. */
let callers: (() => Promise<unknown>)[] = [];

process.on("disconnect", () => process.exit());
const messages = on(process, "message");
process.send?.("ready");
for await (const [message] of messages) {
  const request = message as Request;
  if (request.type === "open") await open(request.load, request.name);
  if (request.type === "close") await resources.disposeAsync();
  process.send?.(request.type === "run" ? await run(request.ms, request.pauseMs) : "done");
}

async function open(plan: Load, prefix: string): Promise<void> {
  const { clients = 1, callers: each = 1, names = 1 } = plan;
  resources = new AsyncDisposableStack();
  const calls: Call[] = [];
  while (calls.length < clients) calls.push(await connect(plan, resources));
  let count = 0;
  callers = calls.flatMap((call) => Array.from({ length: each }, () => () => call(`${prefix}-${count++ % names}`)));
}

/** Each caller starts calls for `ms`. The figures cover all calls to their end. */
async function run(ms: number, pauseMs?: number): Promise<RunResponse> {
  [traffic.requests, traffic.statements] = [0, 0];
  const [startedAt, cpuBefore] = [performance.now(), process.cpuUsage()];
  const latencies: number[] = [];
  let calls = 0;
  const loop = async (call: () => Promise<unknown>): Promise<void> => {
    for (let now = startedAt; now < startedAt + ms; now = performance.now()) {
      await call();
      calls++;
      if (pauseMs === undefined) continue;
      latencies.push(performance.now() - now);
      await delay(pauseMs);
    }
  };
  await Promise.all(callers.map(loop));
  const { user, system } = process.cpuUsage(cpuBefore);
  return { ...traffic, calls, latencies, ms: performance.now() - startedAt, cpuMs: (user + system) / 1_000 };
}

function countStatements(): void {
  const { prototype } = (require("pg") as typeof pg).Client;
  const query = Reflect.get(prototype, "query") as (...args: unknown[]) => unknown;
  Reflect.set(prototype, "query", function (this: unknown, ...args: unknown[]) {
    traffic.statements++;
    return query.apply(this, args);
  });
}
