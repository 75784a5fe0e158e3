/** A child's main thread: loads the module, and runs the calls that the worker sends. */
import { once } from "node:events";
import { writeSync } from "node:fs";
import { inspect } from "node:util";
import { getHeapSpaceStatistics, getHeapStatistics } from "node:v8";
import { Worker } from "node:worker_threads";
import { snoozeDelayOf } from "../../client/context/snooze.ts";
import { isError } from "../../errors.ts";
import { pack, unpack } from "../packed-errors.ts";
import { killDescendants, killTree } from "../process-tree.ts";
import {
  MIB,
  type Outcome,
  type Run,
  type Setup,
  STARTED,
  type ToChild,
  type ToParent,
  WATCHDOG_FD,
} from "../protocol.ts";
import { portable, refusal } from "../values.ts";
import { RemoteContext } from "./remote-context.ts";
import { reportCause } from "./watchdog.ts";

type Handler = (...args: unknown[]) => unknown;

/** A child that keeps this share of a memory limit is replaced, so that a slow leak does not fail a later call. */
const NEAR_LIMIT = 0.75;
/** Reading the memory use costs more than a trivial call, so calls must have run this long since the last reading. */
const CHECK_AFTER_MS = 1;

export async function serve(setup: Setup): Promise<void> {
  const write = process.send?.bind(process);
  const send = (message: ToParent): void => {
    write?.(message, () => undefined);
  };
  prepareProcess(setup);
  let handler: Handler;
  let current: RemoteContext | undefined;
  let uncheckedMs = 0;

  const run = async ({ input }: Run, remote: RemoteContext): Promise<void> => {
    const startedAt = performance.now();
    const outcome = await outcomeOf(handler, setup, input, remote.context);
    await remote.end();
    uncheckedMs += performance.now() - startedAt;
    const isDue = uncheckedMs >= CHECK_AFTER_MS;
    if (isDue) uncheckedMs = 0;
    send({ type: "ended", outcome, isNearLimit: isDue && isNearLimit(setup) });
  };
  process.on("message", (message: ToChild) => {
    if (message.type === "stop") process.exit(0);
    else if (message.type === "abort") current?.abort(unpack(message.reason));
    else if (message.type === "response") current?.onResponse(message.id, message.outcome);
    else {
      const remote = new RemoteContext(setup.kind, message, send);
      current = remote;
      // The worker repeats a call that has not reported its start, so the report must be written first.
      writeSync(WATCHDOG_FD, STARTED);
      void run(message, remote);
    }
  });

  try {
    const watchdog = new Worker(setup.script, { eval: true, workerData: setup.maxRssMb, execArgv: [], env: {} });
    [handler] = await Promise.all([load(setup.url), once(watchdog, "message")]);
    const rssMb = Math.ceil(process.memoryUsage.rss() / MIB);
    if (rssMb > setup.maxRssMb) throw refusal(`loading uses ${rssMb} MiB, and maxRssMb is ${setup.maxRssMb}: raise it`);
    send({ type: "loaded" });
  } catch (error) {
    send({ type: "notLoaded", error: pack(error) });
  }
}

function prepareProcess({ execArgv }: Setup): void {
  // Libraries would mistake the globals of `node -e` for CommonJS, and the channel for that of a process manager.
  for (const name of ["require", "module", "exports", "__filename", "__dirname"])
    Reflect.deleteProperty(globalThis, name);
  for (const name of ["send", "quorateSetup"]) Reflect.deleteProperty(process, name);
  process.execArgv = [...execArgv];
  // systemd signals every process of a service, but the worker decides when its drain ends.
  for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => undefined);
  // A closed output must not fail a call.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => undefined);
  process.on("disconnect", () => killTree(process.pid));
  process.on("exit", () => killDescendants(process.pid));
  process.on("uncaughtExceptionMonitor", (error: unknown) => {
    if (process.listenerCount("uncaughtException") > 0) return;
    reportCause(`had an uncaught error: ${isError(error) ? (error.stack ?? error.message) : inspect(error)}`);
  });
}

async function load(url: string): Promise<Handler> {
  const { default: exported } = await import(url);
  // The default export of a module that was compiled to CommonJS is a property of `module.exports`.
  const handler: unknown = typeof exported === "function" ? exported : exported?.default;
  if (typeof handler === "function") return handler as Handler;
  throw refusal(
    `the default export is ${inspect(exported, { depth: -1 })}: export the handler function as the default`,
  );
}

async function outcomeOf(handler: Handler, { kind }: Setup, input: unknown, context: object): Promise<Outcome> {
  try {
    const result = await (kind === "message" ? handler(context) : handler(input, context));
    if (snoozeDelayOf(result) !== undefined) throw result;
    return { value: kind === "message" ? undefined : portable(result, "result", "convert") };
  } catch (error) {
    return { thrown: pack(error) };
  }
}

function isNearLimit({ maxRssMb, maxHeapMb }: Setup): boolean {
  if (process.memoryUsage.rss() > NEAR_LIMIT * maxRssMb * MIB) return true;
  const oldSpaces = getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith("new_"));
  const limit = maxHeapMb === undefined ? getHeapStatistics().heap_size_limit : maxHeapMb * MIB;
  return oldSpaces.reduce((sum, space) => sum + space.space_used_size, 0) > NEAR_LIMIT * limit;
}
