/** The durations of a type's steps. They take many reads, so they have a page of their own, which seldom polls. */
import type { ReactNode } from "react";
import type { StepDuration } from "../../../../work/operations.ts";
import {
  Card,
  type Column,
  Empty,
  formatCount,
  formatDuration,
  formatName,
  href,
  Loaded,
  Page,
  Table,
  useLive,
} from "../../components/index.ts";
import { TaskLink } from "./task-waits.tsx";

const REFRESH_MS = 300_000;

export function StepDurationsPage({ type }: { type: string }): ReactNode {
  const live = useLive("getStepDurations", { type }, REFRESH_MS);
  const name: Column<StepDuration> = {
    header: "Name",
    wide: true,
    cell: (row) => <bdi className="type-names">{formatName(row.name)}</bdi>,
  };
  const figures: Column<StepDuration>[] = [
    { header: "Count", numeric: true, cell: ({ count }) => formatCount(count) },
    { header: "Median", numeric: true, cell: ({ medianMs }) => formatDuration(medianMs) },
    { header: "95th percentile", numeric: true, cell: ({ p95Ms }) => formatDuration(p95Ms) },
    { header: "Slowest", numeric: true, cell: ({ slowest }) => formatDuration(slowest.ms) },
    {
      header: "Slowest task",
      wide: true,
      cell: ({ slowest: { id } }) => (
        <span className="type-names">
          <TaskLink task={{ type, id }} label={id} />
        </span>
      ),
    },
  ];
  const rowKey = (row: StepDuration): string => `${row.kind} ${row.name}`;
  return (
    <Page
      title="Step durations"
      crumbs={[
        { label: "Tasks", href: href("tasks") },
        { label: type, href: href("tasks", { type }) },
      ]}
    >
      <Loaded live={live}>
        {({ note, steps, waits, readAt }) => (
          <>
            <p className="muted">
              {note} Read at {new Date(readAt).toLocaleString()}.
            </p>
            <Card title="Steps">
              <Table
                label="Steps"
                rows={steps}
                rowKey={rowKey}
                columns={[name, ...figures]}
                empty={<Empty title="No finished steps" />}
              />
            </Card>
            {waits.length > 0 && (
              <Card title="Waits">
                <Table
                  label="Waits"
                  rows={waits}
                  rowKey={rowKey}
                  columns={[name, { header: "Kind", cell: ({ kind }) => kind }, ...figures]}
                />
              </Card>
            )}
          </>
        )}
      </Loaded>
    </Page>
  );
}
