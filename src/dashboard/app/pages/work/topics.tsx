import type { ReactNode } from "react";
import type { TopicRow } from "../../../server/routes/topics.ts";
import {
  Badge,
  formatCount,
  href,
  Loaded,
  Page,
  Stat,
  Stats,
  useLive,
  usePager,
  useParams,
} from "../../components/index.ts";
import { DeadLetterCard } from "./dead-letters.tsx";
import { Count, NameTable, plural, Trend } from "./parts.tsx";

const TOPICS = { label: "Topics", href: href("topics") };

export function TopicsPage(): ReactNode {
  const { name, group } = useParams();
  if (name === undefined) return <TopicList />;
  if (group === undefined) return <TopicDetails key={name} name={name} />;
  return <GroupDetails key={JSON.stringify([name, group])} name={name} group={group} />;
}

/** Returns a "≥" prefix if the topic has more groups than the first page, which is all that the list loads. */
const lowerBound = ({ groups }: TopicRow): string => (groups.next === null ? "" : "≥ ");

function TopicList(): ReactNode {
  const { search } = useParams();
  const pager = usePager(search);
  const live = useLive("listTopics", { search, after: pager.cursor });
  return (
    <Page title="Topics">
      <NameTable
        path="topics"
        noun="topics"
        hint="Create one with q.topic(name).publish(message)."
        live={live}
        pager={pager}
        columns={[
          { header: "Topic", cell: ({ name }) => <a href={href("topics", { name })}>{name}</a> },
          { header: "Partitions", numeric: true, cell: (row) => row.partitions },
          { header: "Consumer groups", numeric: true, cell: (row) => <Count value={row.groupCount} /> },
          {
            header: "Highest lag",
            numeric: true,
            cell: (row) => (
              <>
                {lowerBound(row)}
                <Count value={Math.max(0, ...row.groups.rows.map(({ messages }) => messages))} />
              </>
            ),
          },
          {
            header: "Dead letters",
            numeric: true,
            cell: (row) => (
              <>
                {lowerBound(row)}
                <Count value={row.groups.rows.reduce((sum, { dead }) => sum + dead, 0)} bad />
              </>
            ),
          },
        ]}
      />
    </Page>
  );
}

function PartitionBars({ lags }: { lags: readonly number[] }): ReactNode {
  const highest = Math.max(1, ...lags);
  return (
    <div className="partition-bars" role="img" aria-label={`Lag by partition: ${lags.join(", ")}`}>
      {[...lags.entries()].map(([partition, lag]) => (
        <span
          key={partition}
          title={`Partition ${partition}: ${formatCount(lag)}`}
          style={{ height: `${(100 * lag) / highest}%` }}
        />
      ))}
    </div>
  );
}

function TopicDetails({ name }: { name: string }): ReactNode {
  const { search } = useParams();
  const pager = usePager(search);
  const live = useLive("getTopic", { name, search, after: pager.cursor });
  const { data } = live;
  return (
    <Page title={name} crumbs={[TOPICS]} actions={data && <Badge>{plural(data.partitions, "partition")}</Badge>}>
      <NameTable
        path="topics"
        noun="consumer groups"
        hint="Create one with topic.group(name).process(handler)."
        live={{ ...live, data: data?.groups }}
        pager={pager}
        columns={[
          {
            header: "Consumer group",
            cell: (row) => <a href={href("topics", { name, group: row.name })}>{row.name}</a>,
          },
          { header: "Lag by partition", cell: (row) => <PartitionBars lags={row.partitions} /> },
          { header: "Lag", numeric: true, cell: (row) => <Count value={row.messages} /> },
          { header: "Dead letters", numeric: true, cell: (row) => <Count value={row.dead} bad /> },
        ]}
      />
    </Page>
  );
}

function GroupDetails({ name, group }: { name: string; group: string }): ReactNode {
  const live = useLive("getTopicGroup", { name, group });
  return (
    <Page title={group} crumbs={[TOPICS, { label: name, href: href("topics", { name }) }]}>
      <Loaded live={live}>
        {(lag) => (
          <>
            <Stats>
              <Stat label="Lag" value={formatCount(lag.messages)} hint="unprocessed messages" />
              <Stat
                label="Lag by partition"
                value={<PartitionBars lags={lag.partitions} />}
                hint={lag.partitions.map(formatCount).join(" · ")}
              />
              <Stat label="Dead letters" value={formatCount(lag.dead)} tone={lag.dead > 0 ? "bad" : undefined} />
            </Stats>
            <Trend title="Lag since this page was opened" data={lag} lines={{ Lag: (row) => row.messages }} />
            <DeadLetterCard source={{ name, group }} count={lag.dead} />
          </>
        )}
      </Loaded>
    </Page>
  );
}
