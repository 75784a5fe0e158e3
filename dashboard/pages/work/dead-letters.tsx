import type { ReactNode } from "react";
import type { DeadLetterSource } from "../../../src/dashboard/routes/dead-letters.ts";
import { Action, Card, Empty, Loaded, Pager, post, Table, Time, useLive, usePager } from "../../components/index.ts";
import { PayloadCell, plural } from "./parts.tsx";

const replayed = (count: number): string => `Replayed ${plural(count, "dead letter")}`;
const dropped = (count: number): string => `Dropped ${plural(count, "dead letter")}`;

export function DeadLetterCard({ source, count }: { source: DeadLetterSource; count: number }): ReactNode {
  const pager = usePager();
  const live = useLive("listDeadLetters", { ...source, after: pager.cursor });
  const all = `${plural(count, "dead letter")} of "${source.group ?? source.name}"`;
  return (
    <Card
      title="Dead letters"
      actions={
        count > 0 && (
          <>
            <Action
              label="Replay all"
              confirm={`Deliver ${all} again?`}
              run={() => post("settleAllDeadLetters", { ...source, operation: "replay", limit: count })}
              done={replayed}
            />
            <Action
              label="Drop all"
              danger
              confirm={`Delete ${all}? This cannot be undone.`}
              run={() => post("settleAllDeadLetters", { ...source, operation: "drop", limit: count })}
              done={dropped}
            />
          </>
        )
      }
    >
      <Loaded live={live}>
        {({ rows, next }) => (
          <>
            <Table
              label="Dead letters"
              rows={rows}
              rowKey={(row) => row.id}
              empty={
                <Empty title="No dead letters">
                  Messages appear here when they are rejected or use up their attempts.
                </Empty>
              }
              columns={[
                { header: "Message", cell: (row) => <PayloadCell payload={row.body} /> },
                { header: "Key", cell: (row) => row.key ?? <span className="muted">–</span> },
                { header: "Reason", cell: (row) => row.reason },
                { header: "Attempts", numeric: true, cell: (row) => row.attempts },
                { header: "Failed", numeric: true, cell: (row) => <Time ms={row.at} /> },
                {
                  header: "Actions",
                  cell: ({ id }) => (
                    <div className="row">
                      <Action
                        label="Replay"
                        run={() => post("settleDeadLetters", { ...source, operation: "replay", ids: [id] })}
                        done={replayed}
                      />
                      <Action
                        label="Drop"
                        danger
                        confirm={`Delete dead letter ${id}? This cannot be undone.`}
                        run={() => post("settleDeadLetters", { ...source, operation: "drop", ids: [id] })}
                        done={dropped}
                      />
                    </div>
                  ),
                },
              ]}
            />
            <Pager pager={pager} next={next} />
          </>
        )}
      </Loaded>
    </Card>
  );
}
