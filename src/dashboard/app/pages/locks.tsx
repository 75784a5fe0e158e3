import type { ReactNode } from "react";
import type { LockKind, LockView } from "../../server/routes/locks.ts";
import {
  Badge,
  Card,
  Code,
  Empty,
  formatCount,
  href,
  Loaded,
  Name,
  navigate,
  OnlyReadable,
  Page,
  Pager,
  Search,
  Table,
  Tabs,
  useLive,
  usePager,
  useParams,
} from "../components/index.ts";

const LOCK_TERMS = { path: "locks", title: "Locks", holder: "Holder", waiter: "Waiter" };
const TERMS = {
  lock: { ...LOCK_TERMS, plural: "Mutexes", call: "q.lock(name).acquire()" },
  rw: { ...LOCK_TERMS, plural: "Read-write locks", call: "q.readWriteLock(name).read.acquire()" },
  semaphore: { ...LOCK_TERMS, plural: "Semaphores", call: "q.semaphore(name, { permits }).acquire()" },
  election: {
    path: "elections",
    title: "Elections",
    holder: "Leader",
    waiter: "Candidate",
    plural: "Elections",
    call: "q.election(name).campaign(value)",
  },
};
const LOCK_KINDS = ["lock", "rw", "semaphore"] as const;

export function LocksPage(): ReactNode {
  const { kind: selected, name } = useParams();
  const kind = LOCK_KINDS.find((one) => one === selected) ?? "lock";
  return name === undefined ? <LockList kind={kind} /> : <LockDetail kind={kind} name={name} />;
}

export function ElectionsPage(): ReactNode {
  const { name } = useParams();
  return name === undefined ? <LockList kind="election" /> : <LockDetail kind="election" name={name} />;
}

function LockList({ kind }: { kind: LockKind }): ReactNode {
  const { prefix } = useParams();
  const { path, title, holder, waiter, plural, call } = TERMS[kind];
  const pager = usePager(`${kind}/${prefix}`);
  const live = useLive("listLocks", { kind, prefix, cursor: pager.cursor });
  return (
    <Page
      title={title}
      actions={
        <Search label="Name prefix" value={prefix} onSearch={(text) => navigate(path, { kind, prefix: text })} />
      }
    >
      {kind !== "election" && (
        <Tabs
          label="Lock type"
          tabs={LOCK_KINDS.map((one) => ({
            label: TERMS[one].plural,
            href: href(path, { kind: one }),
            current: one === kind,
          }))}
        />
      )}
      <Loaded live={live}>
        {({ rows, next, isPartial }) => (
          <Card>
            {isPartial && <OnlyReadable />}
            <Table
              label={plural}
              rows={rows.map((row) => ({ ...row, first: row.claims.find(({ holds }) => holds) }))}
              rowKey={({ name }) => name}
              empty={
                <Empty title={`No ${plural.toLowerCase()} ${prefix ? "match" : "in use"}`}>
                  One appears here after <code>{call}</code>.
                </Empty>
              }
              columns={[
                {
                  header: "Name",
                  cell: ({ name }) => (
                    <a href={href(path, { kind, name })}>
                      <Name text={name} />
                    </a>
                  ),
                },
                {
                  header: holder,
                  cell: ({ first, holders }) => (
                    <>
                      {first ? labelOf(first) : "None"}
                      {holders > 1 && ` and ${holders - 1} more`}
                    </>
                  ),
                },
                { header: "Lease", cell: ({ first }) => <code className="muted">{first?.lease}</code> },
                { header: "Fencing token", numeric: true, cell: ({ first }) => first?.fence },
                {
                  header: `${waiter}s`,
                  numeric: true,
                  cell: ({ waiters }) => <Badge tone={waiters > 0 ? "info" : "neutral"}>{formatCount(waiters)}</Badge>,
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

function LockDetail({ kind, name }: { kind: LockKind; name: string }): ReactNode {
  const { path, title, holder, waiter } = TERMS[kind];
  const live = useLive("getLock", { kind, name });
  return (
    <Page title={name} crumbs={[{ label: title, href: href(path, { kind }) }]}>
      <Loaded live={live}>
        {({ claims, holders, waiters }) => (
          <Card
            title={`${holder} and ${waiter.toLowerCase()}s, in order`}
            actions={claims.length < holders + waiters && `First ${claims.length} of ${formatCount(holders + waiters)}`}
          >
            <Table
              label={name}
              rows={claims}
              rowKey={({ fence, lease }) => `${fence}/${lease}`}
              empty={<Empty title={`No ${holder.toLowerCase()}`} />}
              columns={[
                {
                  header: "Role",
                  cell: ({ holds }) => <Badge tone={holds ? "good" : "neutral"}>{holds ? holder : waiter}</Badge>,
                },
                { header: "Label", cell: labelOf },
                { header: "Lease", cell: ({ lease }) => <code className="muted">{lease}</code> },
                { header: "Fencing token", numeric: true, cell: ({ holds, fence }) => (holds ? fence : "–") },
              ]}
            />
          </Card>
        )}
      </Loaded>
      {live.data && <Revocation claims={live.data.claims} holder={holder.toLowerCase()} />}
    </Page>
  );
}

function Revocation({ claims, holder }: { claims: LockView["claims"]; holder: string }): ReactNode {
  const leases = [...new Set(claims.filter(({ holds }) => holds).map(({ lease }) => lease))];
  if (leases.length === 0) return null;
  return (
    <Card title={`If a ${holder} is stuck`} padded>
      <div>
        <strong>Stop its process first, unless its writes are fenced.</strong> It learns of a revocation late, and
        continues to work while its successor starts. Copy this command before you stop it, because the page then shows
        the successor's lease. Run it with your store's <code>--endpoints</code>:
      </div>
      <Code>quorate lease revoke {leases.length === 1 ? leases[0] : "LEASE"}</Code>
      <div>
        This ends everything that the client holds on that lease: locks, leaderships, partitions, service registrations
        and claimed work. Do not delete the key instead, because the {holder} may never notice.
      </div>
    </Card>
  );
}

function labelOf({ label, detail }: LockView["claims"][number]): ReactNode {
  return (
    <>
      {label || <span className="muted">{label === null ? "Value stored once it leads" : "No label"}</span>}{" "}
      {detail && <Badge>{detail}</Badge>}
    </>
  );
}
