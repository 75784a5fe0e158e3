import type { ReactNode } from "react";
import {
  Badge,
  Card,
  Empty,
  formatCount,
  href,
  Loaded,
  navigate,
  OnlyReadable,
  Page,
  Pager,
  Search,
  Stat,
  Stats,
  Table,
  useLive,
  usePager,
  useParams,
} from "../components/index.ts";

export function PartitionsPage(): ReactNode {
  const { name, prefix, key } = useParams();
  return name === undefined ? <SetList prefix={prefix} /> : <Owners name={name} searched={key} />;
}

function SetList({ prefix }: { prefix: string | undefined }): ReactNode {
  const pager = usePager(prefix);
  const live = useLive("listLocks", { kind: "partitions", prefix, cursor: pager.cursor });
  return (
    <Page
      title="Partitions"
      actions={
        <Search label="Name prefix" value={prefix} onSearch={(text) => navigate("partitions", { prefix: text })} />
      }
    >
      <Loaded live={live}>
        {({ rows, next, isPartial }) => (
          <Card>
            {isPartial && <OnlyReadable />}
            <Table
              label="Partitions"
              rows={rows.flatMap(({ partitions }) => partitions ?? [])}
              rowKey={({ name }) => name}
              empty={
                <Empty title={prefix ? "No partitions match" : "No partitions"}>
                  They appear here after <code>{"q.partitions(name, { count }).own(handler)"}</code>.
                </Empty>
              }
              columns={[
                { header: "Name", cell: ({ name }) => <a href={href("partitions", { name })}>{name}</a> },
                { header: "Partitions", numeric: true, cell: ({ count }) => formatCount(count) },
                { header: "Processes", numeric: true, cell: ({ members }) => formatCount(members) },
                {
                  header: "Unowned",
                  numeric: true,
                  cell: ({ unowned }) => <Badge tone={unowned > 0 ? "bad" : "neutral"}>{formatCount(unowned)}</Badge>,
                },
                {
                  header: "Failing",
                  numeric: true,
                  cell: ({ failing = 0 }) => (
                    <Badge tone={failing > 0 ? "bad" : "neutral"}>{formatCount(failing)}</Badge>
                  ),
                },
              ]}
            />
            <Pager pager={pager} next={next} />
          </Card>
        )}
      </Loaded>
    </Page>
  );
}

function Owners({ name, searched }: { name: string; searched: string | undefined }): ReactNode {
  const pager = usePager<number>(JSON.stringify([name, searched]));
  const live = useLive("getLock", { kind: "partitions", name, offset: pager.cursor, key: searched });
  const search = (text: string): void => navigate("partitions", { name, key: text === "" ? undefined : text });
  return (
    <Page
      title={name}
      crumbs={[{ label: "Partitions", href: href("partitions") }]}
      actions={<Search label="Find a key's owner" value={searched} onSearch={search} />}
    >
      <Loaded live={{ ...live, data: live.data?.partitions }}>
        {({ count, unowned, failing = 0, members, page }) => (
          <>
            <Stats>
              <Stat label="Partitions" value={formatCount(count)} />
              <Stat
                label="Processes"
                value={formatCount(members)}
                hint={members === 0 ? "start one that calls own()" : undefined}
              />
              <Stat label="Unowned" value={formatCount(unowned)} tone={unowned > 0 ? "bad" : undefined} />
              <Stat label="Failing" value={formatCount(failing)} tone={failing > 0 ? "bad" : undefined} />
            </Stats>
            <Card
              title={searched === undefined ? "Owners" : `Owner of the key ${JSON.stringify(searched)}`}
              actions={searched !== undefined && <a href={href("partitions", { name })}>All partitions</a>}
            >
              <Table
                label="Owners"
                rows={page?.rows ?? []}
                rowKey={({ partition }) => partition}
                columns={[
                  { header: "Partition", cell: ({ partition }) => partition },
                  {
                    header: "Owner",
                    wide: true,
                    cell: ({ owner, failure }) => (
                      <>
                        {owner?.value ?? <Badge tone="bad">Unowned</Badge>}
                        {failure && (
                          <div>
                            <Badge tone="bad">Failing</Badge> {failure.error || "The process's log has the error."}
                          </div>
                        )}
                      </>
                    ),
                  },
                  { header: "Instance", cell: ({ owner }) => owner?.instanceId ?? "–" },
                  { header: "Lease", cell: ({ owner }) => <code className="muted">{owner?.lease ?? "–"}</code> },
                  { header: "Fencing token", numeric: true, cell: ({ owner }) => owner?.fence ?? "–" },
                ]}
              />
              <Pager pager={pager} next={page?.next} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
