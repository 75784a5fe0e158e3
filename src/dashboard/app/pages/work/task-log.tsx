/** The lines that a task's handler has logged. */
import { type ReactNode, useState } from "react";
import type { TaskReference } from "../../../../index.ts";
import { Card, formatCount, Notice, Table, useLive } from "../../components/index.ts";
import { plural } from "./parts.tsx";

const LATEST = 50;

export function TaskLog({ task, intervalMs }: { task: TaskReference; intervalMs: number }): ReactNode {
  const { data, error } = useLive("getTaskLog", task, intervalMs);
  const [showsAll, setShowsAll] = useState(false);
  if (data === undefined) return error && <Notice tone="bad">Could not read the log: {error.message}</Notice>;
  const { lines, dropped } = data;
  if (lines.length === 0) return null;
  const rows = lines.map((line, index) => ({ ...line, number: dropped + index }));
  return (
    <Card
      title="Log"
      actions={
        lines.length > LATEST && (
          <button type="button" onClick={() => setShowsAll(!showsAll)}>
            {showsAll ? `Show the latest ${LATEST}` : `Show all ${formatCount(lines.length)} lines`}
          </button>
        )
      }
    >
      {dropped > 0 && (
        <p className="table-note muted">Dropped {plural(dropped, "earlier line")}: a log keeps at most 128 KiB.</p>
      )}
      <Table
        label="Log lines"
        rows={showsAll ? rows : rows.slice(-LATEST)}
        rowKey={({ number }) => number}
        columns={[
          { header: "Time", cell: ({ at }) => <span className="muted one-line">{new Date(at).toLocaleString()}</span> },
          { header: "Attempt", cell: ({ attempt }) => attempt },
          { header: "Step", cell: ({ step }) => step },
          { header: "Message", wide: true, cell: ({ message }) => <div className="mono log-line">{message}</div> },
        ]}
      />
    </Card>
  );
}
