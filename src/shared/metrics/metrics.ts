/**
 * A metrics registry that renders Prometheus' text format 0.0.4
 * (https://prometheus.io/docs/instrumenting/exposition_formats/).
 *
 * Callers keep the series that they update, and other values are read during the scrape. prom-client resolves labels on
 * every update, which is too slow for the request path: see docs/internals/measurements.md.
 */
export type Labels = Readonly<Record<string, string>>;

interface Family {
  readonly name: string;
  readonly help: string;
  readonly type: "counter" | "gauge" | "histogram";
  readonly lines: () => string[];
}

const NAME = /^[a-zA-Z_:][a-zA-Z0-9_:]*$/;

/** Returns `count` bucket bounds that start at `first` and double each time. */
export function exponentialBounds(first: number, count: number): number[] {
  return Array.from({ length: count }, (_, at) => first * 2 ** at);
}

/** etcd's usual buckets: 1 ms to about 8 s. */
export const LATENCY_BOUNDS: readonly number[] = exponentialBounds(0.001, 14);

/** The mutable value of one counter or gauge series. */
export interface Cell {
  value: number;
}

export class Counter {
  readonly #name: string;
  readonly #cells = new Map<string, Cell>();

  constructor(name: string) {
    this.#name = name;
  }

  add(amount = 1, labels: Labels = {}): void {
    if (amount < 0) throw new RangeError(`counter ${this.#name} cannot decrease, but was given ${amount}`);
    this.cell(labels).value += amount;
  }

  /** Finds or creates the series with these labels. Callers on a hot path keep the cell and increment it directly. */
  cell(labels: Labels): Cell {
    const key = labelText(labels);
    let cell = this.#cells.get(key);
    if (cell === undefined) {
      cell = { value: 0 };
      this.#cells.set(key, cell);
    }
    return cell;
  }

  lines(): string[] {
    return [...this.#cells].map(([labels, { value }]) => `${this.#name}${labels} ${numberText(value)}`);
  }
}

export class Histogram {
  readonly #name: string;
  readonly #labels: Labels;
  /** Upper bounds in ascending order. The last bucket, +Inf, is implicit. */
  readonly #bounds: readonly number[];
  readonly #counts: number[];
  #sum = 0;
  #count = 0;

  constructor(name: string, bounds: readonly number[], labels: Labels) {
    this.#labels = labels;
    this.#name = name;
    this.#bounds = bounds;
    this.#counts = bounds.map(() => 0);
  }

  observe(value: number): void {
    this.#sum += value;
    this.#count += 1;
    const at = this.#bounds.findIndex((bound) => value <= bound);
    if (at >= 0) this.#counts[at] = (this.#counts[at] ?? 0) + 1;
  }

  lines(): string[] {
    let cumulative = 0;
    const labels = labelText(this.#labels);
    const bucket = `${this.#name}_bucket${labels === "" ? "{" : `${labels.slice(0, -1)},`}`;
    const lines = this.#bounds.map((bound, at) => {
      cumulative += this.#counts[at] ?? 0;
      return `${bucket}le="${formatBound(bound)}"} ${cumulative}`;
    });
    lines.push(`${bucket}le="+Inf"} ${this.#count}`);
    lines.push(`${this.#name}_sum${labels} ${numberText(this.#sum)}`, `${this.#name}_count${labels} ${this.#count}`);
    return lines;
  }
}

export class Metrics {
  readonly #families = new Map<string, Family>();

  counter(name: string, help: string): Counter {
    const counter = new Counter(name);
    this.#add({ name, help, type: "counter", lines: () => counter.lines() });
    return counter;
  }

  histogram(name: string, help: string, bounds: readonly number[]): Histogram {
    return this.histograms(name, help, bounds)({});
  }

  /** Registers a histogram with labels. The returned function finds or creates a series. */
  histograms(name: string, help: string, bounds: readonly number[]): (labels: Labels) => Histogram {
    const series = new Map<string, Histogram>();
    this.#add({ name, help, type: "histogram", lines: () => [...series.values()].flatMap((each) => each.lines()) });
    return (labels) => {
      const key = labelText(labels);
      const histogram = series.get(key) ?? new Histogram(name, bounds, labels);
      series.set(key, histogram);
      return histogram;
    };
  }

  /** Registers a gauge with labels. The returned function finds or creates a series. */
  gauges(name: string, help: string): (labels: Labels) => Cell {
    const cells = new Counter(name);
    this.#add({ name, help, type: "gauge", lines: () => cells.lines() });
    return (labels) => cells.cell(labels);
  }

  /** Registers a gauge whose value is read during the scrape. */
  gauge(name: string, help: string, read: () => number): void {
    this.observed("gauge", name, help, read);
  }

  /** Registers a counter whose value is read during the scrape. */
  total(name: string, help: string, read: () => number): void {
    this.observed("counter", name, help, read);
  }

  /** Registers a single series whose value is read during the scrape. */
  observed(type: "counter" | "gauge", name: string, help: string, read: () => number, labels: Labels = {}): void {
    this.collected(type, name, help, () => [[labels, read()]]);
  }

  /** Registers a metric family whose series `read` returns during the scrape. */
  collected(type: "counter" | "gauge", name: string, help: string, read: () => (readonly [Labels, number])[]): void {
    const lines = (): string[] => read().map(([labels, value]) => `${name}${labelText(labels)} ${numberText(value)}`);
    this.#add({ name, help, type, lines });
  }

  /** Renders all metrics in the text format. */
  text(): string {
    let page = "";
    for (const { name, help, type, lines } of this.#families.values()) {
      page += `# HELP ${name} ${help.replaceAll("\\", "\\\\").replaceAll("\n", "\\n")}\n# TYPE ${name} ${type}\n`;
      for (const line of lines()) page += `${line}\n`;
    }
    return page;
  }

  #add(family: Family): void {
    if (!NAME.test(family.name)) throw new RangeError(`"${family.name}" is not a valid metric name`);
    if (this.#families.has(family.name)) throw new RangeError(`the metric ${family.name} is already registered`);
    this.#families.set(family.name, family);
  }
}

/**
 * Returns a function that selects the series for a value of the `success` label. Each series is created on first use
 * and cached.
 */
export function bySuccess(family: (labels: Labels) => Histogram, labels: Labels = {}): (success: boolean) => Histogram {
  const series: Histogram[] = [];
  // Labels are sorted as in etcd's output, for scripts that search the text.
  const create = (success: boolean): Histogram => {
    const pairs = Object.entries({ ...labels, success: String(success) }).sort(([a], [b]) => (a < b ? -1 : 1));
    const histogram = family(Object.fromEntries(pairs));
    series[Number(success)] = histogram;
    return histogram;
  };
  return (success) => series[Number(success)] ?? create(success);
}

/** Formats a bucket bound as Go does, because Prometheus 2 compares `le` labels as text. */
function formatBound(bound: number): string {
  return bound < 1e6 ? String(bound) : bound.toExponential().replace(/\+(\d)$/, "+0$1");
}

function labelText(labels: Labels): string {
  const pairs = Object.entries(labels).map(([name, value]) => {
    const escaped = value.replaceAll("\\", "\\\\").replaceAll('"', '\\"').replaceAll("\n", "\\n");
    return `${name}="${escaped}"`;
  });
  return pairs.length === 0 ? "" : `{${pairs.join(",")}}`;
}

function numberText(value: number): string {
  if (value === Number.POSITIVE_INFINITY) return "+Inf";
  if (value === Number.NEGATIVE_INFINITY) return "-Inf";
  return Number.isNaN(value) ? "NaN" : String(value);
}
