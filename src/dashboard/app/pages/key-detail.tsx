import { type ReactNode, useState } from "react";
import type { KeyVersion } from "../../server/routes/keys.ts";
import {
  Action,
  Badge,
  Card,
  Code,
  type Crumb,
  Empty,
  Facts,
  formatBytes,
  formatName,
  href,
  Loaded,
  Notice,
  Page,
  Pager,
  post,
  quoted,
  Table,
  useLive,
  usePager,
  useReadOnly,
} from "../components/index.ts";
import { editedVersion, KeyEditor, NewKeyForm } from "./key-forms.tsx";
import { ESCAPES, typedName } from "./key-names.ts";

export function crumbsOf(key: string): Crumb[] {
  const folders = [...key.slice(0, -1).matchAll(/[^/]*\//g)].map(({ 0: label, index }) => ({
    label,
    href: href("keys", { prefix: key.slice(0, index) + label }),
  }));
  return [{ label: "Keys", href: href("keys") }, ...folders];
}

export function KeyDetail({ name, revision }: { name: string; revision: number }): ReactNode {
  const live = useLive("getKey", { key: name, revision });
  const [edited, setEdited] = useState(() => editedVersion(name));
  const readOnly = useReadOnly();
  const current = revision === 0 ? live.data : undefined;
  return (
    <Page
      title={formatName(name)}
      crumbs={crumbsOf(name)}
      actions={
        current &&
        !readOnly && (
          <>
            <button
              type="button"
              disabled={current.truncated || edited !== undefined}
              onClick={() => setEdited(current)}
            >
              Edit
            </button>
            <Action
              label="Delete"
              danger
              confirm={`Delete the key ${quoted(name)} at revision ${current.revision}? This cannot be undone.`}
              done="Key deleted"
              run={() => post("deleteKey", { key: name, revision: current.revision })}
            />
          </>
        )
      }
    >
      {revision !== 0 && (
        <Notice>
          This is the value at revision {revision}. <a href={href("keys", { key: name })}>Show the latest</a>
        </Notice>
      )}
      {typedName(name) !== name && <p className="muted">In the key's name, {ESCAPES}.</p>}
      {edited && <KeyEditor name={name} original={edited} onClose={() => setEdited(undefined)} />}
      <Loaded live={live}>
        {(entry) =>
          entry === null ? (
            <Card>
              <Empty title="This key does not exist">It may have been deleted, or its lease may have expired.</Empty>
            </Card>
          ) : (
            <Value entry={entry} title={revision === 0 ? "Stored value" : `Value at revision ${revision}`} />
          )
        }
      </Loaded>
      {live.data && <History name={name} />}
    </Page>
  );
}

function Value({ entry, title }: { entry: KeyVersion; title: string }): ReactNode {
  return (
    <div className="columns">
      <Card title={title} padded>
        {entry.truncated && (
          <Notice tone="warn">
            This value is too large to show in full or edit here. Use quorate get and quorate put.
          </Notice>
        )}
        {entry.sizeBytes === 0 ? <span className="muted">The value is empty.</span> : <Code>{entry.value}</Code>}
        {entry.escaped && <small className="muted">This value is escaped: {ESCAPES}.</small>}
      </Card>
      <Card title="Details" padded>
        <Facts
          items={[
            ["Size", formatBytes(entry.sizeBytes)],
            ["Version", entry.version],
            ["Modified at revision", entry.revision],
            ["Created at revision", entry.createRevision],
            ["Lease", entry.lease ?? "None"],
          ]}
        />
      </Card>
    </div>
  );
}

function History({ name }: { name: string }): ReactNode {
  const pager = usePager<number>();
  const live = useLive("keyHistory", { key: name, revision: pager.cursor ?? 0 }, 5_000);
  return (
    <Loaded live={live}>
      {({ rows, next, compacted }) => (
        <Card title="History" actions={compacted && <span className="muted">Older versions were compacted</span>}>
          <Table
            label="History"
            rows={rows}
            rowKey={({ revision }) => revision}
            columns={[
              {
                header: "Revision",
                cell: ({ revision }) => <a href={href("keys", { key: name, revision })}>{revision}</a>,
              },
              { header: "Version", cell: ({ version }) => version },
              {
                header: "Value",
                cell: ({ value, truncated, escaped }) => (
                  <>
                    <code>
                      {value}
                      {truncated && "…"}
                    </code>{" "}
                    {escaped && <Badge>escaped</Badge>}
                  </>
                ),
              },
              { header: "Size", numeric: true, cell: ({ sizeBytes }) => formatBytes(sizeBytes) },
            ]}
          />
          <Pager pager={pager} next={next} />
        </Card>
      )}
    </Loaded>
  );
}

export function NewKey({ prefix }: { prefix: string }): ReactNode {
  return (
    <Page title="New key" crumbs={crumbsOf(prefix)}>
      {useReadOnly() ? <Notice>You may not create keys here.</Notice> : <NewKeyForm key={prefix} prefix={prefix} />}
    </Page>
  );
}
