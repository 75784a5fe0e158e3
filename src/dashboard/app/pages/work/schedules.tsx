import type { ReactNode } from "react";
import type { ScheduleRow } from "../../../server/routes/schedules.ts";
import {
  Action,
  Badge,
  get,
  href,
  Notice,
  Page,
  post,
  Time,
  useLive,
  usePager,
  useParams,
} from "../../components/index.ts";
import { NameTable, PauseAction, PayloadCell } from "./parts.tsx";

const OVERDUE_MS = 60_000;
const MISSED = { skip: "skip", once: "run once", all: "run all" };

const isOverdue = ({ next }: ScheduleRow): boolean => next !== null && next < Date.now() - OVERDUE_MS;

const UNITS = [
  [86_400_000, "d"],
  [3_600_000, "h"],
  [60_000, "min"],
] as const;

/** Such as "1 h 30 min". */
function exactDuration(ms: number): string {
  const parts: string[] = [];
  for (const [size, unit] of UNITS) {
    if (ms >= size) parts.push(`${Math.floor(ms / size)} ${unit}`);
    ms %= size;
  }
  return [...parts, ...(ms > 0 ? [`${Number((ms / 1_000).toFixed(9))} s`] : [])].join(" ");
}

/** Falls back to UTC for a time zone that the browser lacks. */
function dateIn(ms: number, timeZone: string): string {
  try {
    return `${new Date(ms).toLocaleString("sv-SE", { timeZone })} ${timeZone}`;
  } catch {
    return timeZone === "UTC" ? "" : dateIn(ms, "UTC");
  }
}

function Timing({ schedule }: { schedule: ScheduleRow }): ReactNode {
  if (schedule.cron === undefined) return <span>every {exactDuration(schedule.everyMs)}</span>;
  return (
    <>
      <div className="mono one-line">{schedule.cron}</div>
      <small className="muted">{schedule.timeZone ?? "UTC"}</small>
    </>
  );
}

function endOf({ bounds: { runs = 0, maxRuns = Infinity, endAt } = {} }: ScheduleRow): string {
  if (runs >= maxRuns) return `: it has reached its maxRuns of ${maxRuns}`;
  return endAt === undefined ? "" : `: no run is left before its endAt, ${dateIn(Number(endAt), "UTC")}`;
}

function NextRun({ schedule }: { schedule: ScheduleRow }): ReactNode {
  if (schedule.paused) return <Badge tone="warn">paused</Badge>;
  if (schedule.next === null) return <span className="muted">never{endOf(schedule)}</span>;
  return (
    <>
      <div>{dateIn(schedule.next, (schedule.cron !== undefined && schedule.timeZone) || "UTC")}</div>
      <div>
        <Time ms={schedule.next} /> {isOverdue(schedule) && <Badge tone="warn">overdue</Badge>}
      </div>
      <small className="muted">
        if missed: {MISSED[schedule.missed ?? "once"]}
        {schedule.overlap === "skip" && "; if overlapping: skip"}
      </small>
    </>
  );
}

export function SchedulesPage(): ReactNode {
  const { search } = useParams();
  const pager = usePager(search);
  const live = useLive("listSchedules", { search, after: pager.cursor });
  return (
    <Page title="Schedules">
      {live.data?.rows.some(isOverdue) && (
        <Notice tone="warn">Some schedules are overdue. Check that a process is running q.schedules.run().</Notice>
      )}
      <NameTable
        path="schedules"
        noun="schedules"
        hint="Create one with q.schedules.put(name, { cron, task })."
        live={live}
        pager={pager}
        columns={[
          {
            header: "Schedule",
            cell: ({ name, task, key, priority }) => (
              <>
                <div>
                  <a href={href("tasks", { type: task, prefix: `${name}@` })} title="Show its runs">
                    {name}
                  </a>
                </div>
                <small className="muted">
                  submits {task}
                  {key !== undefined && `, key ${key}`}
                  {priority !== undefined && `, priority ${priority}`}
                </small>
              </>
            ),
          },
          { header: "Timing", cell: (row) => <Timing schedule={row} /> },
          { header: "Next run", cell: (row) => <NextRun schedule={row} /> },
          { header: "Input", cell: (row) => <PayloadCell payload={row.input} /> },
          {
            header: "Actions",
            cell: ({ name, task, paused, digest }) => (
              <div className="row">
                <Action
                  label="Run now"
                  confirm={`Submit a "${task}" task now? The regular runs of "${name}" are not affected.`}
                  run={async () => await post("triggerSchedule", { name, digest, runId: await get("newRunId", {}) })}
                  done={({ id, duplicate }) => `Submitted ${id}${duplicate ? " already, with the first request" : ""}`}
                />
                <PauseAction
                  name={name}
                  paused={paused}
                  confirm={`Pause "${name}"? It submits no task until you resume it, and does not make up those runs.`}
                  set={(paused) => post("setSchedulePaused", { name, digest, paused })}
                />
                <Action
                  label="Delete"
                  danger
                  confirm={`Delete schedule "${name}"? Tasks that it already submitted are kept.`}
                  run={() => post("deleteSchedule", { name, digest })}
                  done={`Deleted ${name}`}
                />
              </div>
            ),
          },
        ]}
      />
    </Page>
  );
}
