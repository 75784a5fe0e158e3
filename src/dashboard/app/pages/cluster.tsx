import type { ReactNode } from "react";
import type { ClusterView } from "../../../incidents/cluster.ts";
import type { ClusterMember } from "../../../index.ts";
import {
  Badge,
  Card,
  formatBytes,
  formatCount,
  formatDuration,
  LineChart,
  Loaded,
  Notice,
  Page,
  Stat,
  Stats,
  Table,
  useLive,
  useSamples,
} from "../components/index.ts";

export function ClusterPage(): ReactNode {
  const live = useLive("getCluster", {}, 1_000);
  return (
    <Page title="Cluster">
      <Loaded live={live}>
        {(cluster) => (
          <>
            <ClusterNotices cluster={cluster} />
            <ClusterStats cluster={cluster} />
            {!cluster.withoutLogin && <Charts cluster={cluster} />}
            {cluster.database === undefined && <Members cluster={cluster} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function revisionOf(cluster: ClusterView): number {
  return cluster.database?.revision ?? highest(cluster, "revision");
}

function highest({ members }: ClusterView, field: "revision" | "term" | "commitIndex" | "sizeBytes"): number {
  return Math.max(0, ...members.map(({ status }) => status?.[field] ?? 0));
}

const REMEDIES: Readonly<Record<string, string>> = {
  NOSPACE: "The storage quota was reached, so writes are refused. Free space, then run quorate alarm disarm.",
  CORRUPT: "The members' data differs. Compare them with quorate endpoint hashkv --cluster.",
};

export function alarmsOf({ members }: ClusterView): string[] {
  const errors = members.flatMap(({ status }) => status?.errors ?? []);
  return [...new Set(errors.flatMap((text) => /alarm:\s*(\w+)/.exec(text)?.[1] ?? []))];
}

export function Alarms({ cluster }: { cluster: ClusterView }): ReactNode {
  return alarmsOf(cluster).map((alarm) => (
    <Notice key={alarm} tone="bad">
      <strong>{alarm} alarm.</strong> {REMEDIES[alarm]}
    </Notice>
  ));
}

function ClusterNotices({ cluster }: { cluster: ClusterView }): ReactNode {
  if (cluster.database !== undefined) return null;
  const down = cluster.members.filter(({ error }) => error !== null).map(({ name, id }) => name || id);
  return (
    <>
      {!cluster.members.some(({ id }) => id === cluster.leader) && (
        <Notice tone="bad">
          <strong>No leader.</strong> The cluster cannot accept writes until a majority of its members elect one.
          {down.length > 0 && ` Unreachable: ${down.sort().join(", ")}.`}
          {cluster.withoutLogin && " The members report no details without a login, which needs a leader."}
        </Notice>
      )}
      <Alarms cluster={cluster} />
    </>
  );
}

function DatabaseStats({ database }: { database: NonNullable<ClusterView["database"]> }): ReactNode {
  return (
    <Stats>
      <Stat label="Server version" value={database.version} hint={database.server} />
      <Stat label="Schema" value={database.schema} />
      <Stat label="Revision" value={formatCount(database.revision)} />
      <Stat label="Storage" value={formatBytes(database.sizeBytes)} hint="Tables and indexes" />
    </Stats>
  );
}

export function MembersStat({ cluster }: { cluster: ClusterView }): ReactNode {
  const { members } = cluster;
  const responding = members.filter(({ id, status }) => status !== null || cluster.leaderless?.includes(id)).length;
  // Without any leader, the number that respond shows how far the cluster is from a quorum.
  const leaderless = cluster.leaderless?.length ?? 0;
  const cutOff = leaderless < responding ? leaderless : 0;
  return (
    <Stat
      label="Members"
      value={`${responding - cutOff} of ${members.length}`}
      tone={leaderless > 0 || members.some(({ error }) => error !== null) ? "warn" : "good"}
      hint={cutOff > 0 ? `${cutOff} more without a leader` : "responding"}
    />
  );
}

export function ClusterStats({ cluster }: { cluster: ClusterView }): ReactNode {
  if (cluster.database !== undefined) return <DatabaseStats database={cluster.database} />;
  if (cluster.withoutLogin)
    return (
      <Stats>
        <Stat label="Leader" value="None" tone="bad" />
        <MembersStat cluster={cluster} />
      </Stats>
    );
  const { members } = cluster;
  const leader = members.find(({ id }) => id === cluster.leader);
  const statuses = members.flatMap(({ status }) => status ?? []);
  const alarms = alarmsOf(cluster);
  const size = highest(cluster, "sizeBytes");
  const quota = Math.min(...statuses.map(({ quotaBytes }) => quotaBytes ?? Infinity));
  return (
    <Stats>
      <Stat
        label="Leader"
        value={leader?.name ?? "None"}
        tone={leader ? undefined : "bad"}
        hint={`Term ${highest(cluster, "term")}`}
      />
      <MembersStat cluster={cluster} />
      <Stat
        label="Revision"
        value={formatCount(highest(cluster, "revision"))}
        hint={`Commit index ${formatCount(highest(cluster, "commitIndex"))}`}
      />
      <Stat
        label="Storage"
        value={formatBytes(size)}
        tone={size > quota * 0.8 ? "warn" : undefined}
        hint={
          quota === Infinity
            ? "Quota not reported"
            : `${formatCount((100 * size) / quota)}% of ${formatBytes(quota)} quota`
        }
      />
      <Stat
        label="Alarms"
        value={alarms.length || "None"}
        tone={alarms.length > 0 ? "bad" : "good"}
        hint={alarms.join(", ")}
      />
    </Stats>
  );
}

function Charts({ cluster }: { cluster: ClusterView }): ReactNode {
  const samples = useSamples(cluster);
  const times = samples.map(({ at }) => at);
  const writes = samples.map(({ at, value }, index) => {
    const previous = samples[index - 1];
    if (previous === undefined) return null;
    return (Math.max(0, revisionOf(value) - revisionOf(previous.value)) * 1_000) / (at - previous.at);
  });
  const latencies = [
    { label: "Linearizable read", values: samples.map(({ value }) => value.readMs) },
    {
      label: "Leader round trip",
      values: samples.map(
        ({ value }) => value.members.find(({ id }) => id === value.leader)?.status?.roundTripMs ?? null,
      ),
    },
  ];
  return (
    <div className="columns">
      <Card title="Throughput" padded>
        <LineChart label="Throughput" times={times} series={[{ label: "Writes per second", values: writes }]} />
      </Card>
      <Card title="Latency from the dashboard server" padded>
        <LineChart
          label="Latency"
          unit="ms"
          times={times}
          series={cluster.database ? latencies.slice(0, 1) : latencies}
        />
      </Card>
    </div>
  );
}

function Members({ cluster }: { cluster: ClusterView }): ReactNode {
  const committed = highest(cluster, "commitIndex");
  return (
    <Card title="Members">
      <Table
        label="Members"
        rows={cluster.members.toSorted((a, b) => a.name.localeCompare(b.name))}
        rowKey={({ id }) => id}
        columns={[
          {
            header: "Name",
            cell: ({ name, id }) => (
              <>
                <strong>{name || "Not started"}</strong>
                {id !== name && <div className="mono muted">{id}</div>}
              </>
            ),
          },
          { header: "Role", cell: (member) => <Role member={member} cluster={cluster} /> },
          {
            header: "Client URL",
            cell: ({ clientUrls, error }) => (
              <>
                <div className="mono">{clientUrls.join(", ") || "–"}</div>
                <small className="muted">{error}</small>
              </>
            ),
          },
          { header: "API version", cell: ({ status }) => status?.version ?? "–" },
          {
            header: "Lag (entries)",
            numeric: true,
            cell: ({ status }) => (status ? formatCount(Math.max(0, committed - status.appliedIndex)) : "–"),
          },
          { header: "Size", numeric: true, cell: ({ status }) => (status ? formatBytes(status.sizeBytes) : "–") },
          {
            header: "Round trip",
            numeric: true,
            cell: ({ status }) => (status ? formatDuration(status.roundTripMs) : "–"),
          },
        ]}
      />
    </Card>
  );
}

function Role({ member, cluster }: { member: ClusterMember; cluster: ClusterView }): ReactNode {
  if (member.error !== null) return <Badge tone="bad">Unreachable</Badge>;
  if (cluster.leaderless?.includes(member.id)) return <Badge tone="bad">No leader</Badge>;
  if (member.id === cluster.leader) return <Badge tone="good">Leader</Badge>;
  if (member.status === null) return <Badge>Not contacted</Badge>;
  return <Badge tone="info">{member.isLearner ? "Learner" : "Follower"}</Badge>;
}
