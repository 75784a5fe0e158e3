/** The home page. */
import type { ReactNode } from "react";
import type { Overview } from "../../server/routes/overview.ts";
import type { Usage } from "../../server/routes/usage.ts";
import {
  Card,
  current,
  formatBounded,
  formatCount,
  formatDuration,
  href,
  Loaded,
  Notice,
  Page,
  Stat,
  Stats,
  Table,
  Time,
  useLive,
} from "../components/index.ts";
import { usePolled } from "../live.ts";
import { Attention } from "./attention.tsx";
import { Alarms, alarmsOf, ClusterStats } from "./cluster.tsx";
import { isUsed, Unused, UsageCards, UsageStats } from "./usage.tsx";
import { Activity } from "./work/activity.tsx";
import { OutageNotice } from "./work/outages.tsx";
import { Count, OneLine, Reason, StatusBadge, WorkerCount, WorkLink } from "./work/parts.tsx";

/** Longer than on other pages, because each refresh counts every task type and queue. */
const INTERVAL_MS = 5_000;
const DENIED = { task: "tasks", queue: "queues", both: "tasks or queues" } as const;

export function OverviewPage(): ReactNode {
  const work = usePolled<Overview>("getOverview", {}, INTERVAL_MS);
  const usage = usePolled<Usage>("getOverview", { usage: true }, INTERVAL_MS);
  const cluster = useLive("getCluster", {});
  const [status, totals] = [current(cluster), current(work)];
  const hasAlarm = status !== undefined && alarmsOf(status).length > 0;
  const lacksWorkers = (totals?.lackingWorker ?? 0) > 0 || totals?.outages !== undefined;
  return (
    <Page title="Overview">
      {status && <Alarms cluster={status} />}
      <Attention hasOtherProblem={hasAlarm || lacksWorkers} />
      {totals && <WorkNotices overview={totals} />}
      <Loaded live={usage}>
        {(data) =>
          isUsed(data) ? (
            <>
              <UsageStats usage={data} cluster={status} work={work.data} />
              <UsageCards usage={data} />
            </>
          ) : (
            work.data?.denied === null &&
            !hasWork(work.data) && (
              <Unused cluster={status} unusedAt={Math.min(usage.receivedAt ?? 0, work.receivedAt ?? 0)} />
            )
          )
        }
      </Loaded>
      {/* One notice of a lost connection is enough. */}
      {usage.error?.isDisconnected ? (
        work.data && <Work overview={work.data} />
      ) : (
        <Loaded live={work}>{(overview) => <Work overview={overview} />}</Loaded>
      )}
      <h2>
        <a href={href("cluster")}>Cluster status</a>
      </h2>
      <Loaded live={{ ...cluster, data: status }}>{(data) => <ClusterStats cluster={data} />}</Loaded>
    </Page>
  );
}

function hasWork({ taskTypes, queues }: Overview): boolean {
  return taskTypes + queues > 0;
}

function Work({ overview }: { overview: Overview }): ReactNode {
  const { taskTypes, queues, backlog, failures, deadLetterQueues } = overview;
  if (!hasWork(overview)) return null;
  return (
    <>
      <h2>
        <a href={href(taskTypes > 0 ? "tasks" : "queues")}>
          {taskTypes === 0 ? "Queues" : queues === 0 ? "Tasks" : "Tasks and queues"}
        </a>
      </h2>
      {taskTypes > 0 && <TypeNames overview={overview} />}
      <Totals overview={overview} />
      {taskTypes > 0 && <Activity />}
      {backlog.length > 0 && <Backlog overview={overview} />}
      {failures.length > 0 && <Failures overview={overview} />}
      {deadLetterQueues.length > 0 && <DeadLetters overview={overview} />}
    </>
  );
}

function TypeNames({ overview: { typeNames, taskTypes } }: { overview: Overview }): ReactNode {
  return (
    <div className="muted type-names">
      Types:{" "}
      {typeNames.map((name, at) => (
        <span key={name}>
          {at > 0 && ", "}
          <WorkLink kind="task" name={name} />
        </span>
      ))}
      {taskTypes > typeNames.length && ` and ${formatCount(taskTypes - typeNames.length)} more`}
    </div>
  );
}

function WorkNotices({ overview: { lackingWorker, outages, limitedTo, denied } }: { overview: Overview }): ReactNode {
  return (
    <>
      {lackingWorker > 0 && (
        <Notice tone="warn">
          <strong>No worker.</strong>{" "}
          {lackingWorker === 1 ? "1 task type or queue has" : `${formatCount(lackingWorker)} task types or queues have`}{" "}
          waiting work that no process is taking.
        </Notice>
      )}
      {outages?.rows.map((row) => (
        <OutageNotice key={`${row.kind} ${row.name}`} {...row} />
      ))}
      {outages && outages.count > outages.rows.length && (
        <Notice tone="warn">In all, {formatCount(outages.count)} task types or queues have unavailable workers.</Notice>
      )}
      {denied && <Notice>You may not read {DENIED[denied]}, so they are not included.</Notice>}
      {limitedTo && <Notice>Only the first {formatCount(limitedTo)} task types and queues are included.</Notice>}
    </>
  );
}

function Totals({ overview }: { overview: Overview }): ReactNode {
  const { waiting, running, failedTasks, deadLetters, lowerBounds, taskTypes, queues } = overview;
  const notReady = waiting - overview.backlogTotal;
  return (
    <Stats>
      <Stat
        label="Backlog"
        value={formatBounded(overview.backlogTotal, overview.isBacklogLowerBound)}
        hint={
          notReady > 0
            ? `excludes ${formatBounded(notReady, lowerBounds.includes("waiting"))} blocked or not yet due`
            : "ready tasks and messages"
        }
      />
      <Stat label="Running" value={formatCount(running)} hint="held by workers" />
      {taskTypes > 0 && (
        <Stat
          label="Failed tasks"
          value={formatBounded(failedTasks, lowerBounds.includes("failed"))}
          tone={failedTasks > 0 ? "bad" : undefined}
        />
      )}
      {queues > 0 && (
        <Stat
          label="Dead letters"
          value={formatCount(deadLetters)}
          tone={deadLetters > 0 ? "bad" : undefined}
          hint="in queues"
        />
      )}
    </Stats>
  );
}

function Backlog({ overview: { backlog, backlogCount } }: { overview: Overview }): ReactNode {
  const note = backlogCount > backlog.length && `${backlog.length} of ${formatCount(backlogCount)} types and queues`;
  return (
    <Card title="Backlog" actions={note && <span className="muted">{note}</span>}>
      <Table
        label="Backlog"
        rows={backlog}
        rowKey={({ kind, name }) => `${kind} ${name}`}
        columns={[
          { header: "Task type or queue", cell: (row) => <WorkLink {...row} /> },
          { header: "Status", cell: (row) => <StatusBadge {...row} /> },
          {
            header: "Backlog",
            numeric: true,
            cell: (row) => <Count value={row.backlog} isLowerBound={row.isBacklogLowerBound} />,
          },
          {
            header: "Longest wait",
            numeric: true,
            cell: (row) => row.oldestRunnableMs !== null && formatDuration(row.oldestRunnableMs),
          },
          { header: "Running", numeric: true, cell: (row) => <Count value={row.running} /> },
          { header: "Workers", numeric: true, cell: (row) => <WorkerCount {...row} /> },
        ]}
      />
    </Card>
  );
}

function Failures({ overview: { failures } }: { overview: Overview }): ReactNode {
  return (
    <Card title="Recent failures">
      <Table
        label="Recent failures"
        rows={failures}
        rowKey={({ type, id }) => JSON.stringify([type, id])}
        columns={[
          {
            header: "Task",
            cell: ({ type, id }) => (
              <a href={href("tasks", { type, id })}>
                {type} <span className="mono">{id}</span>
              </a>
            ),
          },
          { header: "Error", wide: true, cell: ({ reason }) => <Reason text={reason} /> },
          { header: "Input", wide: true, cell: ({ input }) => <OneLine text={input} /> },
          { header: "Failed", numeric: true, cell: (task) => <Time ms={task.finishedAt} /> },
        ]}
      />
    </Card>
  );
}

function DeadLetters({ overview: { deadLetterQueues } }: { overview: Overview }): ReactNode {
  return (
    <Card title="Queues with dead letters">
      <Table
        label="Queues with dead letters"
        rows={deadLetterQueues}
        rowKey={({ name }) => name}
        columns={[
          { header: "Queue", cell: ({ name }) => <a href={href("queues", { name })}>{name}</a> },
          { header: "Dead letters", numeric: true, cell: (row) => <Count value={row.failed} bad /> },
        ]}
      />
    </Card>
  );
}
