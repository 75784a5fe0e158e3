import { Chart, Filler, Legend, LinearScale, LineController, LineElement, PointElement, Tooltip } from "chart.js";
import { type ReactNode, useEffect, useRef } from "react";
import { formatCount } from "../format.ts";

Chart.register(Filler, Legend, LinearScale, LineController, LineElement, PointElement, Tooltip);
// These colors are legible in both themes.
Chart.defaults.color = "#7b8496";
Chart.defaults.borderColor = "#7b849626";
const COLORS = ["#6366f1", "#10a37f", "#e08c0b", "#e5484d", "#0e9fd8"];
const MIN_SPAN_MS = 20_000;
const LONG_SPAN_MS = 3_600_000;

interface LineChartProps {
  readonly label: string;
  readonly times: readonly number[];
  readonly series: readonly {
    readonly label: string;
    readonly color?: string;
    readonly values: readonly (number | null)[];
  }[];
  readonly unit?: string;
  /** The line is dashed up to the points after this time. */
  readonly incompleteAfter?: number;
}

export function LineChart(props: LineChartProps): ReactNode {
  const hasData = props.series.some(({ values }) => values.some((value) => value !== null));
  return hasData ? <Lines {...props} /> : <div className="muted">No measurements yet.</div>;
}

function Lines({
  label,
  times,
  series,
  unit = "",
  incompleteAfter = Number.POSITIVE_INFINITY,
}: LineChartProps): ReactNode {
  const canvas = useRef<HTMLCanvasElement>(null);
  const chart = useRef<Chart<"line">>(null);
  useEffect(() => {
    if (canvas.current !== null)
      chart.current = new Chart(canvas.current, {
        type: "line",
        data: { datasets: [] },
        options: { animation: false, maintainAspectRatio: false },
      });
    return () => chart.current?.destroy();
  }, []);
  useEffect(() => {
    const view = chart.current;
    if (view === null) return;
    const max = times.at(-1) ?? Date.now();
    const spanMs = max - (times[0] ?? max);
    const isLong = spanMs >= LONG_SPAN_MS;
    const clockTime = (ms: unknown): string => new Date(Number(ms)).toTimeString().slice(0, isLong ? 5 : 8);
    view.data.datasets = series.map((line, index) => ({
      label: line.label,
      data: times.map((x, at) => ({ x, y: line.values[at] ?? Number.NaN })),
      hidden: index < view.data.datasets.length && !view.isDatasetVisible(index),
      borderColor: line.color ?? COLORS[index % COLORS.length],
      backgroundColor: `${line.color ?? COLORS[index % COLORS.length]}1f`,
      borderWidth: 2,
      segment: { borderDash: ({ p1DataIndex }) => ((times[p1DataIndex] ?? 0) > incompleteAfter ? [2, 4] : undefined) },
      pointRadius: times.length < 3 ? 2 : 0,
      cubicInterpolationMode: "monotone",
      fill: series.length === 1,
    }));
    view.options = {
      animation: false,
      maintainAspectRatio: false,
      interaction: { mode: "index", intersect: false },
      scales: {
        x: {
          type: "linear",
          min: Math.min(times[0] ?? max, max - MIN_SPAN_MS),
          max,
          grid: { display: false },
          ticks: {
            callback: clockTime,
            ...(isLong ? { stepSize: spanMs / 6 } : { maxTicksLimit: 6 }),
            maxRotation: 0,
            includeBounds: false,
          },
        },
        y: {
          beginAtZero: true,
          border: { display: false },
          ticks: { maxTicksLimit: 5, precision: 0, callback: (value) => `${formatCount(Number(value))} ${unit}` },
        },
      },
      plugins: {
        legend: { align: "end", labels: { boxWidth: 8, boxHeight: 8 } },
        tooltip: { callbacks: { title: ([item]) => clockTime(item?.parsed.x) } },
      },
    };
    view.update();
  }, [times, series, unit, incompleteAfter]);
  const latest = series.map((line) => `${line.label} ${line.values.at(-1)?.toFixed(1) ?? "unknown"} ${unit}`);
  return (
    <div className="chart">
      <canvas ref={canvas} role="img" aria-label={`${label}: ${latest.join(", ")}`} />
    </div>
  );
}
