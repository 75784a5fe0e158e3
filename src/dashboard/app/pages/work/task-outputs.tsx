/** The published values and streams of a task. */
import { type ReactNode, useState } from "react";
import type { TaskReference } from "../../../../index.ts";
import type { EntryRow, StreamRow } from "../../../server/routes/task-outputs.ts";
import {
  Badge,
  Card,
  Empty,
  formatCount,
  Loaded,
  Notice,
  Pager,
  Table,
  useLive,
  usePager,
} from "../../components/index.ts";
import { PayloadCell } from "./parts.tsx";

/** Entries never change, and a new one changes the request. */
const ENTRIES_INTERVAL_MS = 60_000;

export function TaskOutputs({ task, intervalMs }: { task: TaskReference; intervalMs: number }): ReactNode {
  const pager = usePager();
  const [chosen, setChosen] = useState<string>();
  const { data, error } = useLive("getTaskOutputs", { ...task, after: pager.cursor }, intervalMs);
  if (data === undefined)
    return error && <Notice tone="bad">Could not read the published values and streams: {error.message}</Notice>;
  const { published, streams } = data;
  const stream = streams.find(({ name }) => name === chosen) ?? streams[0];
  return (
    <>
      {(published.rows.length > 0 || pager.cursor !== undefined) && (
        <Card title="Published values">
          <Table
            label="Values"
            rows={published.rows}
            rowKey={({ name }) => name}
            columns={[
              { header: "Name", cell: ({ name }) => <bdi>{name}</bdi> },
              { header: "Value", wide: true, cell: ({ value }) => <PayloadCell payload={value} /> },
            ]}
          />
          <Pager pager={pager} next={published.next} />
        </Card>
      )}
      {stream && (
        <Card
          title="Streams"
          actions={
            <select aria-label="Stream" value={stream.name} onChange={({ target }) => setChosen(target.value)}>
              {streams.map(({ name, dropped, last }) => (
                <option key={name} value={name}>
                  {name} ({formatCount(last - dropped)})
                </option>
              ))}
            </select>
          }
        >
          <Entries key={stream.name} task={task} stream={stream} />
        </Card>
      )}
    </>
  );
}

function Entries({
  task,
  stream: { name, dropped, last, rewoundAt },
}: {
  task: TaskReference;
  stream: StreamRow;
}): ReactNode {
  const pager = usePager<number>(`stream ${name}`);
  const live = useLive("getTaskStream", { ...task, name, through: pager.cursor ?? last }, ENTRIES_INTERVAL_MS);
  // The last page stays while the next one loads, so a growing stream does not flicker.
  const [shown, setShown] = useState<EntryRow[]>();
  if (live.data !== undefined && live.data !== shown) setShown(live.data);
  const older = (live.data?.at(-1)?.offset ?? 0) - 1;
  return (
    <Loaded live={live.error ? live : { ...live, data: shown }}>
      {(rows) => (
        <>
          <p className="table-note muted">
            Newest first.{dropped > 0 && ` The entries up to ${formatCount(dropped)} have been dropped.`}
          </p>
          <Table
            label="Entries"
            rows={rows}
            rowKey={({ offset }) => offset}
            empty={<Empty title="No entries" />}
            columns={[
              {
                header: "Offset",
                cell: ({ offset }) => (
                  <>
                    {offset} {rewoundAt.includes(offset - 1) && <Badge tone="warn">after a rewind</Badge>}
                  </>
                ),
              },
              {
                header: "Step",
                cell: ({ source }) =>
                  source && `${source.step}${source.occurrence > 1 ? ` #${source.occurrence}` : ""}`,
              },
              { header: "Value", wide: true, cell: ({ value }) => <PayloadCell payload={value} /> },
            ]}
          />
          <Pager pager={pager} next={older > dropped ? older : null} />
        </>
      )}
    </Loaded>
  );
}
