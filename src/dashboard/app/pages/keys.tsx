import type { ReactNode } from "react";
import {
  Badge,
  Card,
  Empty,
  formatName,
  href,
  Loaded,
  Notice,
  navigate,
  Page,
  Pager,
  Search,
  Table,
  useLive,
  usePager,
  useParams,
  useReadOnly,
} from "../components/index.ts";
import { crumbsOf, KeyDetail, NewKey } from "./key-detail.tsx";
import { ESCAPES, escapedName, typedName } from "./key-names.ts";

export function KeysPage(): ReactNode {
  const { key, revision, create, prefix = "" } = useParams();
  if (key !== undefined && !/^\d*$/.test(revision ?? ""))
    return (
      <Page title={formatName(key)} crumbs={crumbsOf(key)}>
        <Notice tone="bad">
          The revision "{revision}" is not a whole number. <a href={href("keys", { key })}>Show the latest</a>
        </Notice>
      </Page>
    );
  if (key !== undefined) return <KeyDetail key={key} name={key} revision={Number(revision ?? 0)} />;
  return create === undefined ? <KeyList prefix={prefix} /> : <NewKey prefix={create} />;
}

function KeyList({ prefix }: { prefix: string }): ReactNode {
  const pager = usePager(prefix);
  const live = useLive("listKeys", { prefix, cursor: pager.cursor });
  const readOnly = useReadOnly();
  const typed = typedName(prefix);
  const depth = prefix.split("/").length - 1;
  const relative = (key: string): string => key.split("/").slice(depth).join("/") || key;
  return (
    <Page
      title={prefix || "Keys"}
      crumbs={prefix ? crumbsOf(prefix) : []}
      actions={
        <>
          <Search
            label={typed === undefined ? "Key prefix, with escapes" : "Key prefix"}
            value={typed ?? prefix}
            onSearch={(text) => navigate("keys", { prefix: typed === undefined ? text : escapedName(text) })}
          />
          {!readOnly && (
            <button type="button" className="primary" onClick={() => navigate("keys", { create: prefix })}>
              New key
            </button>
          )}
        </>
      }
    >
      <Loaded live={live}>
        {({ rows, next }) => (
          <Card>
            {rows.some(({ key }) => key.includes("\\")) && <p className="table-note muted">In names, {ESCAPES}.</p>}
            <Table
              label="Keys"
              rows={rows}
              rowKey={({ key }) => key}
              empty={
                <Empty title="No keys">{prefix ? "No key starts with this prefix." : "The store is empty."}</Empty>
              }
              columns={[
                {
                  header: "Name",
                  cell: ({ key, metadata }) => (
                    <a className="mono" href={href("keys", metadata ? { key } : { prefix: key })}>
                      {formatName(relative(key))}
                    </a>
                  ),
                },
                {
                  header: "Type",
                  cell: ({ metadata }) =>
                    metadata ? (
                      <Badge tone="info">{metadata.lease ? "Leased key" : "Key"}</Badge>
                    ) : (
                      <Badge>Folder</Badge>
                    ),
                },
                { header: "Version", numeric: true, cell: ({ metadata }) => metadata?.version },
                { header: "Revision", numeric: true, cell: ({ metadata }) => metadata?.revision },
              ]}
            />
            <Pager pager={pager} next={next} />
          </Card>
        )}
      </Loaded>
      {live.error?.status === 403 && <Readable />}
    </Page>
  );
}

function Readable(): ReactNode {
  const { data = [] } = useLive("listReadable", {}, 30_000);
  return (
    <Notice>
      Enter a key prefix that your role can read{data.length === 0 ? "." : ":"}
      {data.map((params) => (
        <div key={JSON.stringify(params)}>
          <a className="mono" href={href("keys", params)}>
            {formatName("key" in params ? params.key : params.prefix)}
          </a>
        </div>
      ))}
    </Notice>
  );
}
