/** One entity: its state, its alarms, and its pending or failed messages. */
import type { ReactNode } from "react";
import type { EntityDetails } from "../../server/routes/entities.ts";
import {
  Action,
  Badge,
  Card,
  Empty,
  href,
  Loaded,
  Notice,
  Page,
  post,
  quoted,
  Table,
  Time,
  useLive,
} from "../components/index.ts";
import { PayloadCell, PayloadView } from "./work/parts.tsx";

/** The search for messages reads those of other entities too. */
const MESSAGES_INTERVAL_MS = 10_000;

export function EntityDetail({ type, entityKey: key }: { type: string; entityKey: string }): ReactNode {
  const live = useLive("getEntity", { type, key });
  const revision = live.data?.revision;
  return (
    <Page
      title={key}
      crumbs={[
        { label: "Entities", href: href("entities") },
        { label: type, href: href("entities", { type }) },
      ]}
      actions={
        revision !== undefined && (
          <Action
            label="Erase"
            danger
            confirm={`Erase the entity ${quoted(key)} of ${quoted(type)}, with its alarms and call IDs? Its tasks and messages stay. This cannot be undone.`}
            done="Entity erased"
            run={() => post("eraseEntity", { type, key, revision })}
          />
        )
      }
    >
      <Loaded live={live}>
        {(entity) =>
          entity === null ? (
            <Card>
              <Empty title="This entity is not stored" />
            </Card>
          ) : (
            <Stored {...entity} />
          )
        }
      </Loaded>
      {live.data !== undefined && <Messages type={type} entityKey={key} />}
    </Page>
  );
}

function Stored({ state, changedAt, unreadable, alarms }: EntityDetails): ReactNode {
  if (unreadable !== null) return <Notice tone="warn">Its state and alarms cannot be shown: {unreadable}</Notice>;
  return (
    <>
      {alarms.some(({ failure }) => failure !== null) && (
        <Notice tone="bad">An alarm is failing, so the calls of this entity are refused until you deploy a fix.</Notice>
      )}
      <Card
        title="State"
        padded
        actions={
          <span className="muted">
            Changed <Time ms={changedAt} />
          </span>
        }
      >
        {state === null ? <span className="muted">undefined</span> : <PayloadView payload={state} />}
      </Card>
      <Card title="Alarms">
        <Table
          label="Alarms"
          rows={alarms}
          rowKey={({ name, id }) => JSON.stringify([name, id])}
          empty={<Empty title="No alarms" />}
          columns={[
            { header: "Alarm", cell: ({ name }) => name },
            { header: "ID", cell: ({ id }) => id ?? <span className="muted">–</span> },
            { header: "Due", cell: ({ at }) => <Time ms={at} /> },
            { header: "Arguments", cell: ({ args }) => <PayloadCell payload={args} /> },
            { header: "Failure", wide: true, cell: ({ failure }) => failure ?? <span className="muted">–</span> },
          ]}
        />
      </Card>
    </>
  );
}

function Messages({ type, entityKey: key }: { type: string; entityKey: string }): ReactNode {
  const live = useLive("listEntityMessages", { type, key }, MESSAGES_INTERVAL_MS);
  const party = (other: { type: string; key: string }): ReactNode =>
    other.type === type && other.key === key ? (
      <span className="muted">This entity</span>
    ) : (
      <a href={href("entities", other)}>{`${other.type} ${other.key}`}</a>
    );
  return (
    <Card title="Messages">
      <Loaded live={live}>
        {({ messages, omitted }) => (
          <>
            {omitted.length > 0 && <p className="table-note muted">This leaves out {omitted.join("; ")}.</p>}
            <Table
              label="Messages"
              rows={messages}
              rowKey={({ task }) => `${task.type} ${task.id}`}
              empty={<Empty title="No pending or failed messages were found" />}
              columns={[
                { header: "Method", cell: ({ method, task }) => <a href={href("tasks", task)}>{method}</a> },
                { header: "From", cell: ({ from }) => party(from) },
                { header: "To", cell: ({ to }) => party(to) },
                { header: "Arguments", cell: ({ args }) => <PayloadCell payload={args} /> },
                { header: "Sent", cell: ({ sentAt }) => <Time ms={sentAt} /> },
                {
                  header: "State",
                  wide: true,
                  cell: ({ state, reason }) => (
                    <>
                      {state === "failed" ? <Badge tone="bad">Failed</Badge> : <Badge>Pending</Badge>} {reason}
                    </>
                  ),
                },
              ]}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}
