/** Renders the client's metrics in Prometheus' text format, without an OpenTelemetry SDK. */
import { type Attributes, OBSERVED, type Sample } from "../../client/telemetry/instruments.ts";
import type { TimingSink } from "../../client/telemetry/meter.ts";
import { type Histogram, type Labels, Metrics } from "../../shared/metrics/metrics.ts";

/** Like the counters, the histograms belong to the process. */
export const timings: Metrics = new Metrics();
const families = new Map<string, (labels: Labels) => Histogram>();

export const timingSink: TimingSink = ({ name, description, buckets, unit = "s" }, attributes) => {
  const family =
    families.get(name) ?? timings.histograms(prometheusName(name, "histogram", unit), description, buckets);
  families.set(name, family);
  const histogram = family(labelsOf(attributes));
  return (seconds) => histogram.observe(seconds);
};

export function exposition(samples: readonly Sample[]): string {
  const page = new Metrics();
  for (const [name, { type, unit, description }] of Object.entries(OBSERVED)) {
    page.collected(type, prometheusName(name, type, unit), description, () =>
      samples.filter(([each]) => each === name).map(([, attributes, value]) => [labelsOf(attributes), value]),
    );
  }
  return page.text();
}

export function prometheusName(name: string, type: "counter" | "gauge" | "histogram", unit: string): string {
  return `${underscored(name)}${unit === "s" ? "_seconds" : ""}${type === "counter" ? "_total" : ""}`;
}

function underscored(name: string): string {
  return name.replaceAll(".", "_");
}

function labelsOf(attributes: Attributes): Labels {
  return Object.fromEntries(Object.entries(attributes).map(([name, value]) => [underscored(name), value]));
}
