import type { ReactNode } from "react";
import type { QueueRow } from "../../../server/routes/queues.ts";
import {
  formatBounded,
  formatCount,
  href,
  Loaded,
  Notice,
  Page,
  post,
  Stat,
  Stats,
  useLive,
  usePager,
  useParams,
} from "../../components/index.ts";
import { DeadLetterCard } from "./dead-letters.tsx";
import { OutageNotice } from "./outages.tsx";
import { Count, NameTable, NoWorkerNotice, PauseAction, StatusBadge, Trend, WorkerCount } from "./parts.tsx";

export function QueuesPage(): ReactNode {
  const { name } = useParams();
  return name === undefined ? <QueueList /> : <QueueDetails key={name} name={name} />;
}

function PauseQueue({ queue: { name, paused, pauseRevision } }: { queue: QueueRow }): ReactNode {
  return (
    <PauseAction
      kind="queue"
      name={name}
      paused={paused}
      set={(to) => post("setQueuePaused", { name, paused: to, pauseRevision })}
    />
  );
}

function QueueList(): ReactNode {
  const { search } = useParams();
  const pager = usePager(search);
  const live = useLive("listQueues", { search, after: pager.cursor });
  return (
    <Page title="Queues">
      <NameTable
        path="queues"
        noun="queues"
        hint="Create one with q.queue(name).send(message)."
        live={live}
        pager={pager}
        columns={[
          { header: "Queue", cell: ({ name }) => <a href={href("queues", { name })}>{name}</a> },
          { header: "Status", cell: (row) => <StatusBadge {...row} /> },
          { header: "Workers", numeric: true, cell: (row) => <WorkerCount {...row} /> },
          {
            header: "Depth",
            numeric: true,
            cell: (row) => <Count value={row.depth} isLowerBound={row.lowerBounds.includes("depth")} />,
          },
          { header: "In flight", numeric: true, cell: (row) => <Count value={row.held} /> },
          {
            header: "Delayed",
            numeric: true,
            cell: (row) => <Count value={row.delayed} isLowerBound={row.lowerBounds.includes("delayed")} />,
          },
          { header: "Dead letters", numeric: true, cell: (row) => <Count value={row.dead} bad /> },
          { header: "Actions", cell: (row) => <PauseQueue queue={row} /> },
        ]}
      />
    </Page>
  );
}

function QueueDetails({ name }: { name: string }): ReactNode {
  const live = useLive("getQueue", { name });
  return (
    <Page
      title={name}
      crumbs={[{ label: "Queues", href: href("queues") }]}
      actions={live.data && <PauseQueue queue={live.data} />}
    >
      <Loaded live={live}>
        {(queue) => (
          <>
            {queue.paused && <Notice tone="warn">This queue is paused. It accepts messages but delivers none.</Notice>}
            {queue.lacksWorker && <NoWorkerNotice noun="Messages" />}
            <OutageNotice {...queue} />
            <Stats>
              <Stat
                label="Depth"
                value={formatBounded(queue.depth, queue.lowerBounds.includes("depth"))}
                hint="not yet acknowledged"
              />
              <Stat label="In flight" value={formatCount(queue.held)} hint="messages or groups held" />
              <Stat label="Workers" value={formatCount(queue.workers)} hint="consumers" />
              <Stat
                label="Keyed"
                value={formatBounded(queue.grouped, queue.lowerBounds.includes("grouped"))}
                hint="in message groups"
              />
              <Stat
                label="Delayed"
                value={formatBounded(queue.delayed, queue.lowerBounds.includes("delayed"))}
                hint="scheduled or in backoff"
              />
              <Stat label="Dead letters" value={formatCount(queue.dead)} tone={queue.dead > 0 ? "bad" : undefined} />
            </Stats>
            <Trend
              title="Depth since this page was opened"
              data={queue}
              lines={{ Depth: (row) => row.depth, "In flight": (row) => row.held }}
            />
            <DeadLetterCard source={{ name }} count={queue.dead} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
