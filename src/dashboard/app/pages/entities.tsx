/** The entity types, and the entities of one type. */
import type { ReactNode } from "react";
import type { EntityTypeRow } from "../../../entities/operations.ts";
import {
  Badge,
  Card,
  Empty,
  formatBounded,
  formatCount,
  href,
  Loaded,
  Name,
  navigate,
  Page,
  Pager,
  Search,
  Stat,
  Stats,
  Table,
  Time,
  useLive,
  usePager,
  useParams,
} from "../components/index.ts";
import { EntityDetail } from "./entity-detail.tsx";

const INTERVAL_MS = 5_000;

export function EntitiesPage(): ReactNode {
  const { type, key, prefix } = useParams();
  if (type === undefined) return <TypeList prefix={prefix} />;
  return key === undefined ? <EntityList type={type} prefix={prefix} /> : <EntityDetail type={type} entityKey={key} />;
}

function TypeList({ prefix }: { prefix: string | undefined }): ReactNode {
  const pager = usePager(prefix);
  const live = useLive("listEntityTypes", { prefix, cursor: pager.cursor }, INTERVAL_MS);
  const search = (text: string): void => navigate("entities", { prefix: text || undefined });
  return (
    <Page title="Entities" actions={<Search label="Name prefix" value={prefix} onSearch={search} />}>
      <Loaded live={live}>
        {({ rows, next, isTruncated }) => (
          <Card>
            {isTruncated && (
              <p className="table-note muted">
                The search has stopped among other keys. <code>quorate entity list</code> finds all types.
              </p>
            )}
            <Table
              label="Entity types"
              rows={rows}
              rowKey={({ name }) => name}
              empty={
                <Empty title={prefix ? "No types match" : "No entities"}>
                  They appear here after a call of a type from <code>q.entities.define()</code>.
                </Empty>
              }
              columns={[
                { header: "Type", cell: ({ name }) => <a href={href("entities", { type: name })}>{name}</a> },
                { header: "Entities", numeric: true, cell: (row) => formatBounded(row.count, row.isLowerBound) },
                { header: "Workers", numeric: true, cell: ({ work }) => (work ? formatCount(work.workers) : "–") },
                {
                  header: "Pending messages",
                  numeric: true,
                  cell: ({ work }) => (work ? formatBounded(work.pendingMessages, work.isLowerBound) : "–"),
                },
                { header: "Failed messages", numeric: true, cell: ({ work }) => <FailedMessages work={work} /> },
              ]}
            />
            <Pager pager={pager} next={next} />
          </Card>
        )}
      </Loaded>
    </Page>
  );
}

export function FailedMessages({ work }: Pick<EntityTypeRow, "work">): ReactNode {
  if (work === null) return "–";
  const count = formatBounded(work.failedMessages, work.isLowerBound);
  return <Badge tone={work.failedMessages > 0 ? "bad" : "neutral"}>{count}</Badge>;
}

function TypeStats({ count, isLowerBound, work }: EntityTypeRow): ReactNode {
  return (
    <Stats>
      <Stat label="Entities" value={formatBounded(count, isLowerBound)} />
      {work && (
        <>
          <Stat
            label="Workers"
            value={formatCount(work.workers)}
            hint={<a href={href("tasks", { type: work.alarmsType })}>Wake-ups of alarms</a>}
          />
          <Stat
            label="Pending messages"
            value={formatBounded(work.pendingMessages, work.isLowerBound)}
            hint={<a href={href("tasks", { type: work.messagesType })}>Their tasks</a>}
          />
          <Stat
            label="Failed messages"
            value={formatBounded(work.failedMessages, work.isLowerBound)}
            tone={work.failedMessages > 0 ? "bad" : undefined}
            hint={<a href={href("tasks", { type: work.messagesType, state: "failed" })}>Retry or remove</a>}
          />
        </>
      )}
    </Stats>
  );
}

function EntityList({ type, prefix }: { type: string; prefix: string | undefined }): ReactNode {
  const pager = usePager(JSON.stringify([type, prefix]));
  const live = useLive("listEntities", { type, prefix, cursor: pager.cursor }, INTERVAL_MS);
  const search = (text: string): void => navigate("entities", { type, prefix: text || undefined });
  return (
    <Page
      title={type}
      crumbs={[{ label: "Entities", href: href("entities") }]}
      actions={<Search label="Key or its start" value={prefix} onSearch={search} />}
    >
      <Loaded live={live}>
        {({ rows, next, summary }) => (
          <>
            <TypeStats {...summary} />
            <Card>
              <Table
                label="Entities"
                rows={rows}
                rowKey={({ key }) => key}
                empty={
                  <Empty title={prefix ? "No keys match" : "No entity is stored"}>
                    {prefix && <a href={href("entities", { type, key: prefix })}>Show the messages of this key</a>}
                  </Empty>
                }
                columns={[
                  {
                    header: "Key",
                    cell: ({ key }) => (
                      <a href={href("entities", { type, key })}>
                        <Name text={key} />
                      </a>
                    ),
                  },
                  { header: "State", wide: true, cell: ({ preview }) => <span className="mono">{preview}</span> },
                  {
                    header: "Next alarm",
                    cell: ({ nextAlarm, isFailing }) =>
                      nextAlarm === null ? (
                        <span className="muted">–</span>
                      ) : (
                        <>
                          {nextAlarm.name}, <Time ms={nextAlarm.at} /> {isFailing && <Badge tone="bad">Failing</Badge>}
                        </>
                      ),
                  },
                  { header: "Changed", cell: ({ changedAt }) => <Time ms={changedAt} /> },
                ]}
              />
              <Pager pager={pager} next={next} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
