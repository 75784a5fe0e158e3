/**
 * What `quorate/monitoring` reads from a client. The metrics are in module variables, and a bundler such as that of Next.js
 * can give the monitor another copy of the library than the client. So the monitor reaches them through the client's store.
 */
import { logOf } from "../../shared/arguments/warning.ts";
import type { Store } from "../connection/store.ts";
import type { Sample } from "./instruments.ts";
import { collect, setMonitorSink, stepDurations, type TimingSink } from "./meter.ts";

/** Change the number with any incompatible change of the interfaces below, because the copies can be of different releases. */
const MONITOR_SOURCE = Symbol.for("quorate.monitorSource.1");

export interface Histograms {
  readonly sink: TimingSink;
  readonly recordStep: (type: string, step: string, ms: number) => void;
  /** Renders them in Prometheus' text format. */
  text(): string;
}

export interface MonitorSource {
  collect(store: Store): Promise<Sample[]>;
  /** Starts recording durations, and returns the histograms that get them: those of the first monitor. */
  record(offered: Histograms, options: { readonly stepDurations: boolean }): Histograms;
}

let histograms: Histograms | undefined;

const source: MonitorSource = {
  collect: (store) =>
    collect([store], (message) => logOf(store.clock).warnOnce(message, "QUORATE_METRICS", message.split(": ")[0])),
  record(offered, options) {
    histograms ??= offered;
    setMonitorSink(histograms.sink);
    if (options.stepDurations) stepDurations.record = histograms.recordStep;
    return histograms;
  },
};

export function attachMonitorSource(store: Store): void {
  if (monitorSourceOf(store) === undefined) Reflect.defineProperty(store, MONITOR_SOURCE, { value: source });
}

export function monitorSourceOf(store: Store): MonitorSource | undefined {
  return Reflect.get(store, MONITOR_SOURCE) as MonitorSource | undefined;
}
