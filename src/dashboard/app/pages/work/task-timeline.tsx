/** The timeline of a task's steps, one page at a time. */
import { type ReactNode, useState } from "react";
import type { TaskReference } from "../../../../index.ts";
import type { TaskView } from "../../../server/routes/task-details.ts";
import type { StepFilter, StepReference, StepRow } from "../../../server/routes/task-steps.ts";
import {
  Badge,
  Card,
  type Column,
  Empty,
  formatBytes,
  formatCount,
  formatDuration,
  Search,
  Table,
  Time,
  type Tone,
  useReadOnly,
} from "../../components/index.ts";
import { ErrorChain } from "./error-chain.tsx";
import { PayloadCell, plural } from "./parts.tsx";
import { PastRewinds } from "./past-rewinds.tsx";
import { RetryFrom } from "./retry-from.tsx";
import { LargeResult } from "./step-result.tsx";
import { canRun } from "./task-repairs.ts";
import { RewindDialog } from "./task-rewind.tsx";
import { asShown, isFinished } from "./task-state.tsx";
import { TaskLink } from "./task-waits.tsx";

const STATES: Record<StepRow["state"], { label: string; tone: Tone }> = {
  waiting: { label: "waiting", tone: "info" },
  done: { label: "done", tone: "good" },
  failed: { label: "failed", tone: "bad" },
  timedOut: { label: "timed out", tone: "warn" },
  abandoned: { label: "abandoned", tone: "neutral" },
};

const DUE_LABELS: Record<StepRow["kind"], string> = {
  step: "next attempt",
  sleep: "due",
  receive: "timeout",
  call: "timeout",
};

/** A step remains `waiting` in the store while its next attempt runs. */
function badgeOf({ kind, state, child, dueAt = 0 }: StepRow): { label: string; tone: Tone } {
  // As after `spawn()`, the child continues.
  if (state === "abandoned" && child !== undefined) return { label: "not awaited", tone: "neutral" };
  if (kind !== "step" || state !== "waiting") return STATES[state];
  return { label: dueAt > Date.now() ? "backing off" : "retrying", tone: "warn" };
}

interface TimelineProps {
  readonly task: TaskReference;
  readonly view: TaskView;
  readonly filter: StepFilter;
  readonly onFilter: (filter: StepFilter) => void;
}

export function Timeline(props: TimelineProps): ReactNode {
  const { task, view, filter, onFilter } = props;
  const readOnly = useReadOnly();
  const canRetry = !readOnly && canRun(view, "retryFrom");
  const [rewindTo, setRewindTo] = useState<StepRow>();
  const referTo = ({ kind, name, occurrence }: StepRow): StepReference => ({ ...task, kind, name, occurrence });
  const endOf = (step: StepRow): number =>
    Math.max(step.startedAt, step.finishedAt ?? (step.state === "waiting" ? Date.now() : 0));
  const start = Math.min(...view.steps.map(({ startedAt }) => startedAt));
  const span = Math.max(1, ...view.steps.map((step) => endOf(step) - start));
  const percent = (ms: number): string => `${(100 * ms) / span}%`;
  const columns: Column<StepRow>[] = [
    { header: "Step", cell: (step) => <Name step={step} /> },
    { header: "State", cell: (step) => <State step={step} /> },
    { header: "Started", numeric: true, cell: ({ startedAt }) => <Started ms={startedAt} /> },
    {
      header: "Duration",
      cell: (step) =>
        step.state !== "abandoned" && (
          <>
            {formatDuration(endOf(step) - step.startedAt)}
            <div className="step-span" data-tone={badgeOf(step).tone} aria-hidden="true">
              <span
                style={{ marginLeft: percent(step.startedAt - start), width: percent(endOf(step) - step.startedAt) }}
              />
            </div>
          </>
        ),
    },
    {
      header: "Result",
      wide: true,
      cell: (step) =>
        step.omittedResultBytes === undefined ? (
          <Outcome step={step} />
        ) : view.state === "done" || view.state === "cancelled" ? (
          <span className="muted">Too large to keep ({formatBytes(step.omittedResultBytes)})</span>
        ) : (
          <LargeResult key={step.finishedAt} step={referTo(step)} bytes={step.omittedResultBytes} />
        ),
    },
  ];
  if (canRetry || (!readOnly && !isFinished(view.state)))
    columns.push({
      header: "Actions",
      cell: (step) => (
        <div className="row">
          {canRetry && <RetryFrom task={{ ...asShown({ ...view, ...task }), abandoned: view.abandoned }} step={step} />}
          <button type="button" onClick={() => setRewindTo(step)}>
            Rewind to here
          </button>
        </div>
      ),
    });
  return (
    <Card
      title="Timeline"
      actions={
        (view.pageCount > 1 || filter.search) && (
          <Search label="Search steps by name" value={filter.search} onSearch={(search) => onFilter({ search })} />
        )
      }
    >
      <p className="table-note muted">
        {plural(view.stepCount, "step")}, oldest first. A running step appears when it has finished or waits for a
        retry.
      </p>
      <PastRewinds rewinds={view.rewinds} />
      <Table
        label="Steps"
        rows={view.steps}
        rowKey={({ kind, name, occurrence }) => `${kind} ${occurrence} ${name}`}
        columns={columns}
        empty={<Empty title="No matching steps" />}
      />
      {view.pageCount > 1 && <Pages {...props} />}
      {rewindTo && (
        <RewindDialog
          step={referTo(rewindTo)}
          hasStepFailed={rewindTo.state === "failed"}
          hasTaskFailed={view.state === "failed"}
          onClose={() => setRewindTo(undefined)}
        />
      )}
    </Card>
  );
}

function Name({ step: { kind, name, occurrence, child } }: { step: StepRow }): ReactNode {
  return (
    <>
      <strong>
        <bdi>{name}</bdi>
      </strong>
      {occurrence > 1 && <span className="muted"> #{occurrence}</span>}
      <div className="muted">
        <small>
          {kind} {child && <TaskLink task={child} label={child.type} />}
        </small>
      </div>
    </>
  );
}

function State({ step }: { step: StepRow }): ReactNode {
  const { kind, state, dueAt } = step;
  const { label, tone } = badgeOf(step);
  return (
    <>
      <Badge tone={tone}>{label}</Badge>
      {state === "waiting" && dueAt !== undefined && (
        <div className="muted one-line">
          <small>
            {DUE_LABELS[kind]} <Time ms={dueAt} />
          </small>
        </div>
      )}
    </>
  );
}

/** Steps of the same day all have the same relative time, so the local time is shown too. */
function Started({ ms }: { ms: number }): ReactNode {
  return (
    <>
      <Time ms={ms} />
      <div className="muted">
        <small>{new Date(ms).toLocaleTimeString()}</small>
      </div>
    </>
  );
}

function Outcome({ step: { result, error } }: { step: StepRow }): ReactNode {
  if (error === undefined) return result && <PayloadCell payload={result} />;
  return (
    <details className="payload step-error">
      <summary>{error.message || error.name}</summary>
      <ErrorChain error={error} />
    </details>
  );
}

function Pages({ view: { page, pageCount }, filter: { search = "" }, onFilter }: TimelineProps): ReactNode {
  const targets = { First: 1, Previous: Math.max(1, page - 1), Next: Math.min(pageCount, page + 1), Last: pageCount };
  return (
    <div className="pager row">
      <span className="muted">
        Page {formatCount(page)} of {formatCount(pageCount)}
      </span>
      {Object.entries(targets).map(([label, target]) => (
        <button
          key={label}
          type="button"
          disabled={target === page}
          // Without a page number, the timeline follows new steps.
          onClick={() => onFilter(target === pageCount ? { search } : { search, page: target })}
        >
          {label}
        </button>
      ))}
    </div>
  );
}
