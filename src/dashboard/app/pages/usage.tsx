/** The overview's summary of what the store is used for. It leaves out what is unused. */
import { type ReactNode, useEffect, useState } from "react";
import type { ClusterView } from "../../../incidents/cluster.ts";
import type { HolderSummary } from "../../server/routes/lock-survey.ts";
import type { Overview } from "../../server/routes/overview.ts";
import type { Section, Usage } from "../../server/routes/usage.ts";
import { refresh } from "../api.ts";
import {
  Badge,
  Card,
  Code,
  type Column,
  formatBounded,
  formatCount,
  formatDuration,
  href,
  Name,
  Stat,
  Stats,
  Table,
  useLive,
} from "../components/index.ts";
import { MembersStat } from "./cluster.tsx";
import { FailedMessages } from "./entities.tsx";
import { OutcomeChart } from "./outcomes.tsx";
import { failingParticipants, Health } from "./services.tsx";

function firstProgram({ database, members }: ClusterView): string {
  const url = members.find(({ error }) => error === null)?.clientUrls[0] ?? "127.0.0.1:2379";
  const target = database ? "process.env.DATABASE_URL" : JSON.stringify(url);
  const schema = database ? `, { schema: ${JSON.stringify(database.schema)} }` : "";
  return `import { connect } from "${database ? "quorate/postgres" : "quorate"}";

const q = await connect(${target}${schema});
const greet = q.tasks.define("greet", (name) => "Hello, " + name);
greet.start();
await greet.submit("Ada");`;
}

export function isUsed(usage: Usage): boolean {
  return Object.values(usage).some((section) => section !== null);
}

function plural(count: number, noun: string, isLowerBound = false): string {
  return `${formatBounded(count, isLowerBound)} ${noun}${count === 1 ? "" : "s"}`;
}

export function UsageStats({
  usage,
  cluster,
  work,
}: {
  usage: Usage;
  cluster: ClusterView | undefined;
  work: Overview | undefined;
}): ReactNode {
  const { services, elections, locks, partitions, transactions, entities } = usage;
  return (
    <Stats>
      {cluster && cluster.database === undefined && <MembersStat cluster={cluster} />}
      {services && (
        <Stat
          label="Services"
          value={formatBounded(services.count, services.isLowerBound)}
          hint={
            services.missing > 0
              ? `${formatCount(services.missing)} without instances`
              : `${formatCount(services.up)} of ${plural(services.instances, "instance")} up`
          }
          tone={services.rows.some(({ up, instances }) => up === 0 || up < instances) ? "warn" : undefined}
        />
      )}
      {elections && (
        <Stat label="Elections" value={formatBounded(elections.count, elections.isLowerBound)} hint="with candidates" />
      )}
      {locks && <Stat label="Locks" value={formatBounded(locks.count, locks.isLowerBound)} hint="in use" />}
      {partitions && (
        <Stat
          label="Partitions"
          value={formatCount(partitions.total - partitions.unowned)}
          hint={`of ${formatCount(partitions.total)} owned, in ${plural(partitions.count, "set", partitions.isLowerBound)}`}
          tone={partitions.unowned > 0 ? "warn" : undefined}
        />
      )}
      {entities && <Stat label="Entity types" value={formatBounded(entities.count, entities.isLowerBound)} />}
      {transactions && (
        <Stat
          label="Transactions"
          value={formatCount(transactions.committed)}
          hint={`committed in ${formatDuration(transactions.coveredMs)}`}
        />
      )}
      {work && work.taskTypes > 0 && (
        <Stat
          label="Task types"
          value={formatCount(work.taskTypes)}
          hint={`${formatBounded(work.waiting + work.running, work.lowerBounds.includes("waiting"))} waiting or running`}
        />
      )}
    </Stats>
  );
}

export function UsageCards({
  usage: { services, elections, locks, partitions, transactions, sagas, entities },
}: {
  usage: Usage;
}): ReactNode {
  const failing = failingParticipants(transactions);
  return (
    <>
      {transactions && (
        <OutcomeChart
          title="Transactions"
          outcomes={transactions}
          actions={<a href={href("transactions")}>By participant</a>}
        />
      )}
      {(services || elections || locks || partitions || sagas || entities) && (
        <div className="columns usage">
          <Summary
            title="Services"
            page="services"
            section={services}
            columns={[
              { header: "Service", cell: ({ name }) => <a href={href("services", { name })}>{name}</a> },
              { header: "Health", cell: (row) => <Health {...row} isFailing={failing.has(row.name)} /> },
              { header: "Up", numeric: true, cell: ({ up, instances }) => `${up} of ${instances}` },
            ]}
          />
          <Summary
            title="Entities"
            page="entities"
            section={entities}
            columns={[
              { header: "Type", cell: ({ name }) => <a href={href("entities", { type: name })}>{name}</a> },
              { header: "Entities", numeric: true, cell: (row) => formatBounded(row.count, row.isLowerBound) },
              { header: "Failed messages", numeric: true, cell: ({ work }) => <FailedMessages work={work} /> },
            ]}
          />
          <Summary
            title="Sagas"
            page="sagas"
            section={sagas}
            columns={[
              {
                header: "Type",
                cell: ({ kind, name, stuck, isLowerBound }) => (
                  <>
                    <a href={href("sagas", { kind })}>{name}</a>{" "}
                    {stuck > 0 && <Badge tone="bad">{formatBounded(stuck, isLowerBound)} stuck</Badge>}
                  </>
                ),
              },
              { header: "In progress", numeric: true, cell: (row) => formatBounded(row.inProgress, row.isLowerBound) },
            ]}
          />
          <Summary
            title="Leaders"
            page="elections"
            section={elections}
            columns={holderColumns("elections", "Election", "Leader")}
          />
          <Summary title="Locks" page="locks" section={locks} columns={holderColumns("locks", "Lock", "Holder")} />
          <Summary
            title="Partitions"
            page="partitions"
            section={partitions}
            columns={[
              {
                header: "Set",
                cell: ({ name, failing }) => (
                  <>
                    <a href={href("partitions", { name })}>{name}</a>{" "}
                    {failing && <Badge tone="bad">{failing} failing</Badge>}
                  </>
                ),
              },
              { header: "Owned", numeric: true, cell: ({ count, unowned }) => `${count - unowned} of ${count}` },
              { header: "Processes", numeric: true, cell: ({ members }) => members },
            ]}
          />
        </div>
      )}
    </>
  );
}

function holderColumns(page: string, object: string, role: string): Column<HolderSummary>[] {
  return [
    {
      header: object,
      cell: ({ kind, name }) => (
        <a href={href(page, page === "locks" ? { kind, name } : { name })}>
          <Name text={name} />
        </a>
      ),
    },
    {
      header: role,
      cell: ({ holder, holders }) => (
        <Name text={`${holder ?? "None"}${holders > 1 ? ` and ${holders - 1} more` : ""}`} />
      ),
    },
    { header: "Waiting", numeric: true, cell: ({ waiters }) => formatCount(waiters) },
  ];
}

function Summary<Row extends { name: string; kind?: string }>({
  title,
  page,
  section,
  columns,
}: {
  title: string;
  page: string;
  section: Section<Row> | null;
  columns: readonly Column<Row>[];
}): ReactNode {
  if (section === null) return null;
  const { rows, count, isLowerBound } = section;
  return (
    <Card
      title={title}
      actions={count > rows.length && <a href={href(page)}>All {formatBounded(count, isLowerBound)}</a>}
    >
      <Table label={title} rows={rows} rowKey={({ kind, name }) => `${kind} ${name}`} columns={columns} />
    </Card>
  );
}

/** For a store in which the overview has found nothing to show. */
/** @param unusedAt when the store was last found unused */
export function Unused({ cluster, unusedAt }: { cluster: ClusterView | undefined; unusedAt: number }): ReactNode {
  const { data } = useLive("listKeys", {}, 5_000);
  const hasKeys = data !== undefined && data.rows.length > 0;
  // The keys may be those of a program that has just started, so the page reads again before it says otherwise.
  const [keysSeenAt, setKeysSeenAt] = useState(Number.POSITIVE_INFINITY);
  useEffect(() => {
    setKeysSeenAt(hasKeys ? Date.now() : Number.POSITIVE_INFINITY);
    if (hasKeys) refresh();
  }, [hasKeys]);
  if (data === undefined || (hasKeys && unusedAt <= keysSeenAt)) return null;
  if (hasKeys)
    return (
      <Card title="Nothing is running" padded>
        <div className="unused">
          This store has data, but no tasks, queues, entities, services, locks, elections, partitions, transactions or
          sagas. See its <a href={href("keys")}>keys</a>, <a href={href("topics")}>topics</a> or{" "}
          <a href={href("schedules")}>schedules</a>.
        </div>
      </Card>
    );
  return (
    <Card title="This store is empty" padded>
      <div>
        Install the package as Quorate's README describes, and connect a program. Its tasks, services, locks, leaders,
        partitions and transactions then appear here.
      </div>
      {cluster && <Code>{firstProgram(cluster)}</Code>}
      <div className="muted">
        To see a whole system at work, run <code>npm run example bank</code> in a clone of Quorate.
      </div>
    </Card>
  );
}
