/** The process that runs one subject's callers and handlers. It responds to each message of comparison.ts. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { onFirstStep } from "./definitions.ts";
import { startEcho } from "./echo.ts";
import { startEngine } from "./engines.ts";
import type { Load, Ports, RunRequest, Subject, Timing } from "./plan.ts";

/** Quorate has suspended a `late` workflow by then. */
const SEND_AFTER_MS = { wait: 50, late: 400 };
const TEXT = "x".repeat(100);

const { subject, ports, size } = JSON.parse(process.argv[2] ?? "") as { subject: Subject; ports: Ports; size: number };
const shapes = {
  task: ["steps", 0],
  five: ["steps", 5],
  wait: ["wait", 3],
  late: ["wait", 3],
  long: ["steps", size],
  fan: ["fan", size],
  children: ["children", size],
  requests: ["requests", size],
} as const;
let started = 0;

process.on("disconnect", () => process.kill(process.pid, "SIGKILL"));
const engine = await startEngine(subject, ports);
const queries = { commits: () => engine.commits(), roundTrip: await startEcho(ports) };
process.on("message", (request: RunRequest | keyof typeof queries) => {
  void (typeof request === "string" ? queries[request]() : run(request)).then((response) => process.send?.(response));
});
process.send?.("ready");

async function run({ load, seconds, minWorkflows }: RunRequest): Promise<Timing> {
  const from = performance.now();
  const latencies: number[] = [];
  const isDone = (): boolean =>
    load.callers === undefined || (performance.now() - from >= 1000 * seconds && latencies.length >= minWorkflows);
  const call = async (): Promise<void> => {
    do {
      latencies.push(await timeWorkflow(load));
    } while (!isDone());
  };
  await Promise.all(Array.from({ length: load.callers ?? 1 }, call));
  return { latencies, ms: performance.now() - from };
}

/** Returns the time until the result: from the start, or for `wait` and `late` from sending the message. */
async function timeWorkflow(load: Load): Promise<number> {
  const [name, count] = shapes[load.name];
  const id = `w${started++}`;
  let from = performance.now();
  const send = async (): Promise<void> => {
    await new Promise<void>((resolve) => onFirstStep.set(id, resolve));
    onFirstStep.delete(id);
    if (name === "requests") {
      for (let n = 0; n < count; n++) assert.equal(await engine.request(id, n), n);
      return;
    }
    await delay(load.name === "late" ? SEND_AFTER_MS.late : SEND_AFTER_MS.wait);
    from = performance.now();
    await engine.send(id);
  };
  const sent = name === "wait" || name === "requests" ? send() : undefined;
  const [result] = await Promise.all([engine.run(name, { id, n: 0, count, text: TEXT }), sent]);
  assert.equal(result.n, count);
  return performance.now() - from;
}
