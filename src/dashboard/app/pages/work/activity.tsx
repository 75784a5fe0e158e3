/** The chart of throughput and failures, for one task type or for all. */
import type { ReactNode } from "react";
import {
  Card,
  formatCount,
  formatDuration,
  LineChart,
  Loaded,
  navigate,
  useLive,
  useParams,
} from "../../components/index.ts";
import { FailingSteps } from "./failing-steps.tsx";

const INTERVAL_MS = 20_000;
const REPORT_MS = 60_000;
const LINES = [
  { field: "done", label: "Done", color: "#10a37f" },
  { field: "failed", label: "Failed", color: "#e5484d" },
  { field: "retried", label: "Retried", color: "#e08c0b" },
] as const;

export function Activity({ type }: { type?: string }): ReactNode {
  const params = useParams();
  const period = params.period === "day" ? "day" : "hour";
  const live = useLive("getActivity", { type, period }, INTERVAL_MS);
  const path = type === undefined ? "overview" : "tasks";
  const chart = (
    <Card
      title="Throughput"
      padded
      actions={
        <select
          aria-label="Period"
          value={period}
          onChange={(event) => navigate(path, { ...params, period: event.target.value })}
        >
          <option value="hour">Last hour</option>
          <option value="day">Last day</option>
        </select>
      }
    >
      <Loaded live={live}>
        {({ bucketMs, buckets }) => {
          const series = LINES.map((line) => ({ ...line, values: buckets.map((bucket) => bucket[line.field]) }));
          const totals = series.map(({ field, values }) => `${formatCount(values.reduce((a, b) => a + b))} ${field}`);
          const isEmpty = series.every(({ values }) => values.every((value) => value === 0));
          return (
            <>
              <div>
                {isEmpty ? "Nothing was reported in this period" : totals.join(", ")}.{" "}
                <span className="muted">
                  {!isEmpty && `Each point covers ${formatDuration(bucketMs)}, and the dashed end is incomplete. `}
                  Workers report once a minute.
                </span>
              </div>
              {!isEmpty && (
                <LineChart
                  label="Tasks"
                  times={buckets.map(({ at }) => at)}
                  series={series}
                  incompleteAfter={Date.now() - bucketMs - REPORT_MS}
                />
              )}
            </>
          );
        }}
      </Loaded>
    </Card>
  );
  return (
    <>
      {chart}
      {live.data && <FailingSteps {...live.data.failingSteps} />}
    </>
  );
}
