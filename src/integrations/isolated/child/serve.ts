/** A child's main thread: loads the module, and runs the calls that the worker sends. */

import { once } from "node:events";
import { writeSync } from "node:fs";
import { setImmediate } from "node:timers";
import { inspect } from "node:util";
import { getHeapSpaceStatistics, getHeapStatistics } from "node:v8";
import { Worker } from "node:worker_threads";
import { snoozeDelayOf } from "../../../client/context/snooze.ts";
import { isError } from "../../../errors.ts";
import { type Classes, ClassRegistry, classesOption } from "../../../shared/arguments/classes.ts";
import { exitWithTree, killDescendants, killOwnTree } from "../../../shared/node/process-tree.ts";
import { runtime } from "../../../shared/node/runtime.ts";
import { captureModuleReports } from "../../../shared/node/watch-mode.ts";
import { pack, unpack } from "../packed-errors.ts";
import { MIB, type Outcome, PIPES, type Run, type Setup, STARTED, type ToChild } from "../protocol.ts";
import { notReplicated, type Replica, replicate, restore } from "../replicas.ts";
import { continueTrace, flushTelemetry } from "../telemetry.ts";
import { refusal } from "../values.ts";
import { listen, send } from "./channel.ts";
import { RemoteContext } from "./remote-context.ts";
import { reportCause, type Watched } from "./watchdog.ts";

type Handler = (...args: unknown[]) => unknown;

/** A child that keeps this share of a memory limit is replaced, so that a slow leak does not fail a later call. */
const NEAR_LIMIT = 0.75;
/** Reading the memory use costs more than a trivial call, so calls must have run this long since the last reading. */
const CHECK_AFTER_MS = 1;

/** The module's export `classes`. */
const classes = new ClassRegistry();

export async function serve(setup: Setup): Promise<void> {
  prepareProcess(setup);
  let handler: Handler;
  let current: RemoteContext | undefined;
  let uncheckedMs = 0;
  const idle = new Int32Array(new SharedArrayBuffer(4));

  const run = async ({ input, trace }: Run, remote: RemoteContext): Promise<void> => {
    const startedAt = performance.now();
    Atomics.store(idle, 0, 0);
    const outcome = await continueTrace(trace, () => outcomeOf(handler, setup, input, remote.context));
    await remote.end();
    // The runtime reports a rejection that the handler has left unhandled only after the pending microtasks.
    await new Promise((resolve) => setImmediate(resolve));
    Atomics.store(idle, 0, 1);
    uncheckedMs += performance.now() - startedAt;
    const isDue = uncheckedMs >= CHECK_AFTER_MS;
    if (isDue) uncheckedMs = 0;
    sendOutcome(outcome, isDue && isNearLimit(setup));
  };
  const onMessage = (message: ToChild): void => {
    if (message.type === "stop") void flushTelemetry().then(exitWithTree);
    else if (message.type === "abort") current?.abort(unpack(message.reason));
    else if (message.type === "response") current?.requests.onResponse(message.id, message.outcome);
    else {
      current = new RemoteContext(setup.kind, message, classes);
      // The worker repeats a call that has not reported its start, so the report must be written first.
      writeSync(PIPES.status, STARTED);
      void run(message, current);
    }
  };
  const onWorkerGone = (): void => void flushTelemetry().then(killOwnTree);
  listen(onMessage, onWorkerGone);

  try {
    const workerData: Watched = { maxRssMb: setup.maxRssMb, idle };
    // Windows needs the variable to find and run `taskkill`.
    const env = { SystemRoot: process.env["SystemRoot"] ?? "" };
    const watchdog = new Worker(setup.script, { eval: true, workerData, execArgv: [], env });
    [handler] = await Promise.all([load(setup.url), once(watchdog, "message")]);
    watchdog.unref();
    const rssMb = Math.ceil(process.memoryUsage.rss() / MIB);
    if (rssMb > setup.maxRssMb) throw refusal(`loading uses ${rssMb} MiB, and maxRssMb is ${setup.maxRssMb}: raise it`);
    send({ type: "loaded", classes: classes.names });
  } catch (error) {
    send({ type: "notLoaded", error: pack(error) });
  }
}

function prepareProcess({ execArgv, isWatched }: Setup): void {
  // Libraries would mistake the globals of `node -e` for CommonJS.
  for (const name of ["require", "module", "exports", "__filename", "__dirname"])
    Reflect.deleteProperty(globalThis, name);
  Reflect.deleteProperty(process, "quorateSetup");
  process.execArgv = [...execArgv];
  if (isWatched) captureModuleReports((report) => send({ type: "imported", report }));
  // systemd signals every process of a service, but the worker decides when its drain ends.
  for (const signal of ["SIGTERM", "SIGINT"]) process.on(signal, () => undefined);
  // A closed output must not fail a call.
  for (const stream of [process.stdout, process.stderr]) stream.on("error", () => undefined);
  process.on("exit", () => killDescendants(process.pid));
  process.on("uncaughtExceptionMonitor", (error: unknown) => {
    if (process.listenerCount("uncaughtException") > 0) return;
    reportCause(`had an uncaught error: ${isError(error) ? (error.stack ?? error.message) : inspect(error)}`);
  });
}

async function load(url: string): Promise<Handler> {
  const { default: exported, ...named } = await import(url);
  try {
    classes.add(classesOption<Classes>(named.classes ?? exported?.classes ?? {}, "isolated", "classes"));
  } catch {
    // The export may mean something else. The worker reports any class that it needs.
  }
  // The default export of a module that was compiled to CommonJS is a property of `module.exports`.
  const handler: unknown = typeof exported === "function" ? exported : exported?.default;
  const kind: unknown = Reflect.get(Object(handler) as object, Symbol.toStringTag);
  if (kind === "GeneratorFunction" || kind === "AsyncGeneratorFunction")
    throw refusal("the default export is a generator function, whose code would never run: export an async function");
  if (typeof handler === "function") return handler as Handler;
  throw refusal(
    `the default export is ${inspect(exported, { depth: -1 })}: export the handler function as the default`,
  );
}

async function outcomeOf(handler: Handler, { kind }: Setup, input: Replica, context: object): Promise<Outcome> {
  try {
    const result = await (kind === "message" ? handler(context) : handler(restore(input, classes), context));
    if (snoozeDelayOf(result) !== undefined) throw result;
    return replicate(kind === "message" ? undefined : result, classes);
  } catch (error) {
    return { thrown: pack(error, classes) };
  }
}

function sendOutcome(outcome: Outcome, isNearLimit: boolean): void {
  try {
    send({ type: "ended", outcome, isNearLimit });
  } catch (error) {
    send({ type: "ended", outcome: "value" in outcome ? notReplicated(error) : { thrown: pack(error) }, isNearLimit });
  }
}

function isNearLimit({ maxRssMb, maxHeapMb }: Setup): boolean {
  if (process.memoryUsage.rss() > NEAR_LIMIT * maxRssMb * MIB) return true;
  // Bun reports a heap limit, but has none.
  if (runtime() === "Bun") return false;
  const oldSpaces = getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith("new_"));
  const limit = maxHeapMb === undefined ? getHeapStatistics().heap_size_limit : maxHeapMb * MIB;
  return oldSpaces.reduce((sum, space) => sum + space.space_used_size, 0) > NEAR_LIMIT * limit;
}
