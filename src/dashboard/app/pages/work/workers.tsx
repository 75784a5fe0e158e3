import type { ReactNode } from "react";
import type { WorkerRow } from "../../../server/routes/workers.ts";
import { Badge, formatCount, Page, Time, useLive, usePager, useParams } from "../../components/index.ts";
import { OutageReason } from "./outages.tsx";
import { NameTable, WorkLink } from "./parts.tsx";

/** A process can work on hundreds of types. The rest are shown on request. */
const SHOWN = 6;

export function WorkersPage(): ReactNode {
  const { search } = useParams();
  const pager = usePager(search);
  const live = useLive("listWorkers", { search, after: pager.cursor });
  return (
    <Page title="Workers">
      <NameTable
        path="workers"
        noun="workers"
        hint="Start one with type.work(handler), queue.process(handler) or quorate worker."
        live={live}
        pager={pager}
        columns={[
          { header: "Host", cell: (row) => <Host row={row} /> },
          { header: "Task types and queues", wide: true, cell: (row) => <WorkList work={row.work} /> },
          {
            header: "Load",
            cell: ({ running, concurrency }) => (
              <div className="load">
                {formatCount(running)} of {formatCount(concurrency)}
                <meter value={running} max={concurrency} aria-hidden="true" />
              </div>
            ),
          },
          { header: "Started", numeric: true, cell: (row) => <Time ms={row.startedAt} /> },
          { header: "Last seen", numeric: true, cell: (row) => <Time ms={row.lastSeenAt} /> },
        ]}
      />
    </Page>
  );
}

function Host({ row: { host, pid, session } }: { row: WorkerRow }): ReactNode {
  return (
    <>
      <strong>{host ?? "Unknown host"}</strong>
      <div className="muted">{pid === null ? `session ${session}` : `process ${pid}`}</div>
    </>
  );
}

function WorkList({ work }: Pick<WorkerRow, "work">): ReactNode {
  const sorted = [...work.filter((item) => item.unavailable), ...work.filter((item) => !item.unavailable)];
  const lines = sorted.map((item) => (
    <div key={`${item.kind} ${item.name}`}>
      <WorkLink {...item} />{" "}
      <small className="muted">
        {formatCount(item.running)} of {formatCount(item.concurrency)}
      </small>
      {item.unavailable && (
        <>
          {" "}
          <Badge tone="bad">unavailable</Badge>
          <OutageReason {...item.unavailable} />
        </>
      )}
    </div>
  ));
  return (
    <>
      {lines.slice(0, SHOWN)}
      {lines.length > SHOWN && (
        <details>
          <summary className="muted">{lines.length - SHOWN} more</summary>
          {lines.slice(SHOWN)}
        </details>
      )}
    </>
  );
}
