/** The process of one instance. It runs its callers for each request of `application.ts`, and responds with their calls. */
import { createRequire, flushCompileCache } from "node:module";
import { setTimeout as delay } from "node:timers/promises";
import { type Calls, callInLoops } from "../closed-loop.ts";
import { type Halves, type Run, SUBJECTS, type SubjectName } from "./subjects.ts";

export interface RunRequest {
  readonly callers: number;
  /** The start of the window, in Unix milliseconds. */
  readonly from: number;
  readonly windowMs: number;
}

/** What an instance has done within a window. */
export interface RunResponse extends Calls {
  readonly statements: number;
  readonly notifications: number;
}

/** Is given the window on the clock of `performance.now()`. */
type Measure = (callers: number, from: number, windowMs: number) => Promise<Calls>;

const [name, url = "", checkout = "", index] = process.argv.slice(2);
const counts = { statements: 0, notifications: 0 };
/** The tasks that this instance has submitted without awaiting them, less those of such producers that it has run. */
let backlog = 0;

process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
const subject = SUBJECTS[name as SubjectName];
const measure =
  subject.load === "separate"
    ? await (Number(index) % 2 === 0 ? worker : producer)(await subject.start({ url, checkout }))
    : caller(await subject.start({ url, checkout }));
countStatements();
flushCompileCache();
process.on("message", (request: RunRequest | "backlog") => {
  if (request === "backlog") process.send?.(backlog);
  else void respond(request).then((response) => process.send?.(response));
});
process.send?.("ready");

async function respond({ callers, from, windowMs }: RunRequest): Promise<RunResponse> {
  const untilMs = Math.max(0, from - Date.now());
  const countsAfter = (ms: number): Promise<typeof counts> => delay(ms).then(() => ({ ...counts }));
  const [calls, before, after] = await Promise.all([
    measure(callers, performance.now() + untilMs, windowMs),
    countsAfter(untilMs),
    countsAfter(untilMs + windowMs),
  ]);
  return {
    ...calls,
    statements: after.statements - before.statements,
    notifications: after.notifications - before.notifications,
  };
}

function caller(run: Run): Measure {
  let next = 0;
  const call = async (): Promise<void> => {
    const n = next++;
    const result = await run(n);
    if (result !== n) throw new Error(`task ${n} returned ${result}`);
  };
  return (callers, from, windowMs) => callInLoops(callers, from, windowMs, call);
}

/** A task's input is the time of its submission. The workers count the tasks. */
async function producer(halves: Halves): Promise<Measure> {
  return async (callers, from, windowMs) => {
    await callInLoops(callers, from, windowMs, () => {
      backlog += 1;
      return halves.submit(performance.timeOrigin + performance.now());
    });
    return { count: 0, latencies: [] };
  };
}

async function worker(halves: Halves): Promise<Measure> {
  let starts: { at: number; latency: number }[] = [];
  await halves.work((submittedAt) => {
    const at = performance.now();
    backlog -= 1;
    starts.push({ at, latency: performance.timeOrigin + at - submittedAt });
  });
  return async (_callers, from, windowMs) => {
    starts = [];
    await delay(from + windowMs - performance.now());
    const latencies = starts.filter(({ at }) => at >= from && at < from + windowMs).map(({ latency }) => latency);
    return { count: latencies.length, latencies };
  };
}

/** Counts the queries and notifications of each copy of `pg` that the library has loaded. */
function countStatements(): void {
  type Method = (this: unknown, ...args: unknown[]) => unknown;
  for (const [path, loaded] of Object.entries(createRequire(import.meta.url).cache)) {
    if (loaded === undefined || !path.endsWith("/pg/lib/client.js")) continue;
    const { prototype } = loaded.exports as { prototype: { query: Method; emit: Method } };
    const { query, emit } = prototype;
    prototype.query = function (...args): unknown {
      counts.statements += 1;
      return query.apply(this, args);
    };
    prototype.emit = function (...args): unknown {
      if (args[0] === "notification") counts.notifications += 1;
      return emit.apply(this, args);
    };
  }
}
