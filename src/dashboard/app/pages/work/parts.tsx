/** Components shared by the queue, topic, task and schedule pages. */
import { type ReactNode, useState } from "react";
import type { Payload } from "../../../server/routes/payload.ts";
import type { Rows, WorkerStatus } from "../../../server/routes/work-lists.ts";
import {
  Action,
  Badge,
  Card,
  type Change,
  Code,
  type Column,
  Empty,
  formatBounded,
  formatBytes,
  formatCount,
  get,
  href,
  LineChart,
  type Live,
  Loaded,
  Notice,
  navigate,
  Pager,
  type Paging,
  quoted,
  Search,
  shorten,
  Table,
  useParams,
  useSamples,
} from "../../components/index.ts";
import "./work.css";

export function plural(count: number, noun: string): string {
  return `${formatCount(count)} ${noun}${count === 1 ? "" : "s"}`;
}

/** A count in a table. Zero is dimmed, and a count of failures is highlighted. */
export function Count({
  value,
  bad,
  isLowerBound,
}: {
  value: number;
  bad?: boolean;
  isLowerBound?: boolean;
}): ReactNode {
  const text = formatBounded(value, isLowerBound);
  if (text === "0") return <span className="muted">0</span>;
  return bad ? <Badge tone="bad">{text}</Badge> : text;
}

export function StatusBadge({ paused, workers, lacksWorker, outage }: WorkerStatus): ReactNode {
  if (paused) return <Badge tone="warn">paused</Badge>;
  if (lacksWorker) return <Badge tone="bad">no worker</Badge>;
  if (outage?.workers === workers) return <Badge tone="bad">unavailable</Badge>;
  if (outage !== undefined) return <Badge tone="warn">{formatCount(outage.workers)} unavailable</Badge>;
  return workers > 0 ? <Badge tone="good">active</Badge> : <Badge>idle</Badge>;
}

/** @param noun what is waiting, in the plural */
export function NoWorkerNotice({ noun }: { noun: string }): ReactNode {
  return (
    <Notice tone="bad">
      <strong>No worker.</strong> {noun} are waiting, and no process is taking them. Start a worker, or check that the
      workers use exactly this name.
    </Notice>
  );
}

export function WorkerCount({ name, workers }: { name: string; workers: number }): ReactNode {
  if (workers === 0) return <Count value={0} />;
  return (
    <a href={href("workers", { search: name })} aria-label={plural(workers, "worker")}>
      {formatCount(workers)}
    </a>
  );
}

/** A link to a task type or queue. */
export function WorkLink({ kind, name }: { kind: "task" | "queue"; name: string }): ReactNode {
  if (kind === "task") return <a href={href("tasks", { type: name })}>{name}</a>;
  return (
    <>
      <a href={href("queues", { name })}>{name}</a> <Badge>queue</Badge>
    </>
  );
}

/** Text that is cut off at the end of its line. */
export function OneLine({ text }: { text: string | null }): ReactNode {
  return (
    <div className="one-line mono muted" title={text ?? undefined}>
      {text ?? "–"}
    </div>
  );
}

const REASON_PART = 250;

/** An error's text. It wraps, and a long one is collapsed in the middle, because its cause is often at the end. */
export function Reason({ text, bad }: { text: string | null | undefined; bad?: boolean }): ReactNode {
  const [isExpanded, setExpanded] = useState(false);
  const isCollapsed = !isExpanded && typeof text === "string" && text.length > 3 * REASON_PART;
  return (
    <>
      <div className="reason" data-tone={bad ? "bad" : undefined}>
        {isCollapsed
          ? `${text.slice(0, REASON_PART)} … ${text.slice(-REASON_PART)}`.replace(/\p{Surrogate}/gu, "")
          : (text ?? "–")}
      </div>
      {isCollapsed && (
        <div>
          <button type="button" onClick={() => setExpanded(true)}>
            Show all
          </button>
        </div>
      )}
    </>
  );
}

export function PauseAction({
  name,
  kind,
  paused,
  set,
  confirm = `Pause ${quoted(name)} in all processes? Running handlers finish, and new work waits until you resume.`,
}: {
  name: string;
  /** For a name that may come from the URL, and which the pause would create. */
  kind?: "task" | "queue";
  paused: boolean;
  confirm?: string;
  set: (paused: boolean) => Promise<unknown>;
}): ReactNode {
  const pause = async (): Promise<Change<unknown>> => ({
    confirm: `${kind === undefined ? "" : await unknownNameNote(kind, name)}${confirm}`,
    run: () => set(true),
    done: `Paused ${name}`,
  });
  // With two keys, the second click of a double click does not reach the other action.
  if (paused) return <Action key="resume" label="Resume" run={() => set(false)} done={`Resumed ${name}`} />;
  return <Action key="pause" label="Pause" prepare={pause} />;
}

/** Returns the start of a question about a name that may be misspelled, or "". */
export async function unknownNameNote(kind: "task" | "queue", name: string): Promise<string> {
  if (await get("isKnownName", { kind, name })) return "";
  return `The store has no ${kind === "task" ? "task type" : "queue"} ${quoted(name)}, so no worker is running for it. Check the name. `;
}

export function PayloadView({ payload: { text, format, size, truncated } }: { payload: Payload }): ReactNode {
  return (
    <>
      <Code>{truncated ? `${text}…` : text}</Code>
      <small className="muted">
        {formatBytes(size)}
        {format === "hex" && ", binary, shown as hex"}
        {truncated && ", truncated"}
      </small>
    </>
  );
}

/** A one-line table cell that expands to show the full payload preview. */
export function PayloadCell({ payload }: { payload: Payload | null }): ReactNode {
  if (payload === null) return <span className="muted">–</span>;
  return (
    <details className="payload">
      <summary className="mono">{shorten(payload.text, 80) || "(empty)"}</summary>
      <PayloadView payload={payload} />
    </details>
  );
}

/** A searchable, paged table. The search text is the URL's `search` parameter. */
export function NameTable<Row extends { readonly name: string }>({
  path,
  noun,
  hint,
  live,
  pager,
  columns,
}: {
  path: string;
  noun: string;
  hint: string;
  live: Live<Rows<Row>>;
  pager: Paging;
  columns: readonly Column<Row>[];
}): ReactNode {
  const params = useParams();
  const empty = params.search ? (
    <Empty title={`No ${noun} match "${params.search}"`} />
  ) : (
    <Empty title={`No ${noun}`}>{hint}</Empty>
  );
  return (
    <Card
      title={`${params.search ? "Matching" : "All"} ${noun}`}
      actions={
        <Search
          label={`Search ${noun}`}
          value={params.search}
          onSearch={(text) => navigate(path, { ...params, search: text || undefined })}
        />
      }
    >
      <Loaded live={live}>
        {({ rows, next }) => (
          <>
            <Table label={noun} rows={rows} rowKey={(row) => row.name} columns={columns} empty={empty} />
            <Pager pager={pager} next={next} />
          </>
        )}
      </Loaded>
    </Card>
  );
}

/** Charts polled data since the page was opened. */
export function Trend<T>({
  title,
  data,
  lines,
}: {
  title: string;
  data: T;
  lines: Record<string, (data: T) => number>;
}): ReactNode {
  const samples = useSamples(data);
  const series = Object.entries(lines).map(([label, of]) => ({ label, values: samples.map(({ value }) => of(value)) }));
  return (
    <Card title={title} padded>
      <LineChart label={title} times={samples.map(({ at }) => at)} series={series} />
    </Card>
  );
}
