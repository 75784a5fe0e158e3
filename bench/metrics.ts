/**
 * The cost of metrics: how fast a worker drains empty tasks from an embedded member with metrics off, with
 * `quorate/monitoring`, and with the OpenTelemetry SDK. Short runs alternate, so that drift affects each mode equally.
 * A run is much shorter than a scrape interval, so a collection of the full backlog is timed before it, and charged as
 * if it stopped the worker once per interval.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { metrics } from "@opentelemetry/api";
import {
  AggregationTemporality,
  InMemoryMetricExporter,
  MeterProvider,
  PeriodicExportingMetricReader,
} from "@opentelemetry/sdk-metrics";
import { setMonitorSink } from "../src/client/telemetry/meter.ts";
import { start } from "../src/index.ts";
import { createMonitor } from "../src/integrations/monitoring/index.ts";
import { parseIntegerOption } from "./command-line.ts";
import { describeEnvironment } from "./environment.ts";
import { median, medianInterval } from "./median.ts";

const TASKS = 2_000;
const SCRAPE_INTERVAL_MS = 5_000;
const MAX_LOSS = 0.05;
const MODES = ["off", "monitor", "sdk"] as const;
type Mode = (typeof MODES)[number];

const { values } = parseArgs({ options: { seconds: { type: "string", default: "45" }, check: { type: "boolean" } } });
const seconds = parseIntegerOption("seconds", values.seconds);
const exporter = new InMemoryMetricExporter(AggregationTemporality.CUMULATIVE);
const reader = new PeriodicExportingMetricReader({ exporter, exportIntervalMillis: 3_600_000 });
const provider = new MeterProvider({ readers: [reader] });
const dataDir = mkdtempSync(join(tmpdir(), "quorate-bench-"));
process.once("exit", () => rmSync(dataDir, { recursive: true, force: true }));
await using q = await start({ dataDir });

async function tasksPerSecond(mode: Mode): Promise<number> {
  metrics.disable();
  setMonitorSink(undefined);
  if (mode === "sdk") metrics.setGlobalMeterProvider(provider);
  const monitor = mode === "monitor" ? createMonitor(q) : null;
  const type = q.tasks.type("bench");
  await Promise.all(Array.from({ length: TASKS }, (_, at) => type.submit(at)));
  const scrapedAt = performance.now();
  await (mode === "sdk" ? reader.collect() : monitor?.metrics());
  const startedAt = performance.now();
  await using worker = type.work(() => null, { concurrency: 64 });
  const drained = new Promise<void>((resolve) =>
    worker.on("completed", () => worker.counts.done === TASKS && resolve()),
  );
  await drained;
  const workingShare = 1 - (startedAt - scrapedAt) / SCRAPE_INTERVAL_MS;
  return (workingShare * 1_000 * TASKS) / (performance.now() - startedAt);
}

console.log(describeEnvironment());
for (const mode of MODES) await tasksPerSecond(mode);
const rounds: Record<Mode, number>[] = [];
for (const endsAt = performance.now() + 1_000 * seconds; performance.now() < endsAt;) {
  const round = { off: 0, monitor: 0, sdk: 0 };
  const first = rounds.length % MODES.length;
  for (const mode of [...MODES.slice(first), ...MODES.slice(0, first)]) round[mode] = await tasksPerSecond(mode);
  rounds.push(round);
}
const percent = (share: number): string => `${(100 * share).toFixed(1)}%`;
console.log(`medians of ${rounds.length} rounds of ${TASKS} tasks`);
for (const mode of MODES) {
  const losses = rounds.map((round) => 1 - round[mode] / round.off);
  const loss = `, loss ${percent(median(losses))} (90% interval: ${medianInterval(losses).map(percent).join(" to ")})`;
  console.log(
    `${mode}: ${Math.round(median(rounds.map((round) => round[mode])))} tasks/s${mode === "off" ? "" : loss}`,
  );
  if (values.check === true && median(losses) > MAX_LOSS) process.exitCode = 1;
}
