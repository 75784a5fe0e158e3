import type { ReactNode } from "react";
import type { Outcomes, ParticipantRow } from "../../../incidents/outcomes.ts";
import type { ServiceSummary } from "../../server/routes/usage.ts";
import {
  Badge,
  Card,
  Empty,
  href,
  Loaded,
  Notice,
  navigate,
  OnlyReadable,
  Page,
  Pager,
  Search,
  Table,
  useLive,
  usePager,
  useParams,
} from "../components/index.ts";

const TONES = { up: "good", down: "bad", draining: "warn", maintenance: "neutral" } as const;

export function ServicesPage(): ReactNode {
  const { name, prefix } = useParams();
  return name === undefined ? <ServiceList prefix={prefix} /> : <Instances name={name} />;
}

function ServiceList({ prefix }: { prefix: string | undefined }): ReactNode {
  const pager = usePager(prefix);
  const live = useLive("listServices", { prefix, cursor: pager.cursor });
  const failing = useFailingParticipants();
  return (
    <Page
      title="Services"
      actions={
        <Search label="Name prefix" value={prefix} onSearch={(text) => navigate("services", { prefix: text })} />
      }
    >
      <Loaded live={live}>
        {({ rows, next, missing, isPartial }) => (
          <Card>
            {isPartial && <OnlyReadable />}
            <Table
              label="Services"
              rows={[...missing.map((service) => ({ ...service, instances: 0, up: 0, zones: [], tags: [] })), ...rows]}
              rowKey={({ name }) => name}
              empty={
                <Empty title={prefix ? "No services match" : "No services"}>
                  Register an instance with <code>q.services.register()</code>.
                </Empty>
              }
              columns={[
                { header: "Name", cell: ({ name }) => <a href={href("services", { name })}>{name}</a> },
                { header: "Health", cell: (row) => <Health {...row} isFailing={failing.has(row.name)} /> },
                { header: "Zones", cell: ({ zones }) => zones.join(", ") || "–" },
                { header: "Tags", cell: ({ tags }) => tagList(tags) },
                { header: "Instances up", numeric: true, cell: ({ up, instances }) => `${up} of ${instances}` },
              ]}
            />
            <Pager pager={pager} next={next} />
          </Card>
        )}
      </Loaded>
    </Page>
  );
}

function Instances({ name }: { name: string }): ReactNode {
  const pager = usePager<number>(name);
  const live = useLive("listInstances", { name, offset: pager.cursor });
  const failing = useFailingParticipants().get(name);
  return (
    <Page title={name} crumbs={[{ label: "Services", href: href("services") }]}>
      {failing && (
        <Notice tone="bad">
          <strong>Failing transactions.</strong> This service has failed its last {failing.consecutive}{" "}
          <a href={href("transactions")}>transactions</a>. {failing.lastFailure?.error}
        </Notice>
      )}
      <Loaded live={live}>
        {({ rows, next }) => (
          <Card title="Instances">
            <Table
              label="Instances"
              rows={rows}
              rowKey={({ id }) => id}
              empty={<Empty title="No instances are registered" />}
              columns={[
                { header: "ID", cell: ({ id }) => id },
                {
                  header: "Health",
                  cell: ({ state, reason }) => (
                    <>
                      <Badge tone={TONES[state]}>{state}</Badge> <span className="muted">{reason}</span>
                    </>
                  ),
                },
                {
                  header: "Address",
                  cell: ({ address, port }) => (
                    <code>
                      {address.includes(":") ? `[${address}]` : address}:{port}
                    </code>
                  ),
                },
                { header: "Zone", cell: ({ zone }) => zone ?? "–" },
                {
                  header: "Tags and metadata",
                  cell: ({ tags, metadata }) =>
                    tagList([...tags, ...Object.entries(metadata).map((pair) => pair.join("="))]),
                },
                { header: "Weight", numeric: true, cell: ({ weight }) => weight },
              ]}
            />
            <Pager pager={pager} next={next} />
          </Card>
        )}
      </Loaded>
    </Page>
  );
}

export function failingParticipants(outcomes: Outcomes | null | undefined): ReadonlyMap<string, ParticipantRow> {
  return new Map(outcomes?.participants.filter(({ isFailing }) => isFailing).map((row) => [row.name, row]));
}

/** A frozen instance stays registered, and passes its checks, until its session expires. Empty if the user may not read the audit log. */
function useFailingParticipants(): ReadonlyMap<string, ParticipantRow> {
  return failingParticipants(useLive("listTransactions", { outcomes: true }, 5_000).data?.outcomes);
}

export function Health({ up, instances, lastSeenAt, isFailing }: ServiceSummary & { isFailing: boolean }): ReactNode {
  if (lastSeenAt !== undefined)
    return (
      <>
        <Badge tone="warn">No instances</Badge>{" "}
        <span className="muted">last seen at {new Date(lastSeenAt).toTimeString().slice(0, 8)}</span>
      </>
    );
  if (up === 0) return <Badge tone="bad">Unavailable</Badge>;
  if (isFailing) return <Badge tone="bad">Failing transactions</Badge>;
  return up < instances ? <Badge tone="warn">Degraded</Badge> : <Badge tone="good">Healthy</Badge>;
}

function tagList(tags: readonly string[]): ReactNode {
  return (
    <div className="row">
      {[...new Set(tags)].map((tag) => (
        <Badge key={tag}>{tag}</Badge>
      ))}
    </div>
  );
}
