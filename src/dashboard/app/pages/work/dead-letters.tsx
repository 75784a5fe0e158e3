import type { ReactNode } from "react";
import type { DeadLetterRow, DeadLetterSource } from "../../../server/routes/dead-letters.ts";
import {
  Action,
  Card,
  type Change,
  Empty,
  formatCount,
  get,
  Loaded,
  oneByOne,
  Pager,
  post,
  quoted,
  type RowAction,
  SelectableTable,
  send,
  Time,
  useLive,
  usePager,
  useSelection,
} from "../../components/index.ts";
import { PayloadCell, plural, Reason } from "./parts.tsx";

const replayed = (count: number): string => `Replayed ${plural(count, "dead letter")}`;
const dropped = (count: number): string => `Dropped ${plural(count, "dead letter")}`;

const OPERATIONS = {
  replay: { done: replayed, question: (letters: string) => `Deliver ${letters} again?` },
  drop: { done: dropped, question: (letters: string) => `Delete ${letters}? This cannot be undone.` },
};

type Operation = keyof typeof OPERATIONS;

function actionsOn(source: DeadLetterSource): RowAction<DeadLetterRow>[] {
  const onRows = (operation: Operation): Omit<RowAction<DeadLetterRow>, "label"> => ({
    confirm: (count) => OPERATIONS[operation].question(plural(count, "dead letter")),
    done: OPERATIONS[operation].done,
    run: oneByOne(({ id, asOf }) => send("settleDeadLetter", { ...source, operation, id, asOf })),
  });
  return [
    { label: "Replay selected", ...onRows("replay") },
    { label: "Drop selected", danger: true, ...onRows("drop") },
  ];
}

export function DeadLetterCard({ source, count }: { source: DeadLetterSource; count: number }): ReactNode {
  const pager = usePager("dead letters");
  const selection = useSelection<DeadLetterRow>(JSON.stringify(source));
  const live = useLive("listDeadLetters", { ...source, after: pager.cursor });
  const settle = (operation: Operation, { id, asOf }: DeadLetterRow): Promise<null> =>
    post("settleDeadLetter", { ...source, operation, id, asOf });
  const settleAll = async (operation: Operation): Promise<Change<number>> => {
    const { count, asOf } = await get("countDeadLetters", source);
    const { question, done } = OPERATIONS[operation];
    if (count === 0) throw new Error("no dead letter is left");
    return {
      confirm: question(`${plural(count, "dead letter")} of ${quoted(source.group ?? source.name)}`),
      run: () => post("settleAllDeadLetters", { ...source, operation, asOf }),
      done: (settled) => `${done(settled)}${settled < count ? ` of ${formatCount(count)}` : ""}`,
    };
  };
  return (
    <Card
      title="Dead letters"
      actions={
        count > 0 && (
          <>
            <Action label="Replay all" prepare={() => settleAll("replay")} />
            <Action label="Drop all" danger prepare={() => settleAll("drop")} />
          </>
        )
      }
    >
      <Loaded live={live}>
        {({ rows, next }) => (
          <>
            <SelectableTable
              label="Dead letters"
              rows={rows}
              selection={selection}
              rowKey={(row) => row.id}
              rowName={(row) => row.id}
              actions={actionsOn(source)}
              empty={
                <Empty title="No dead letters">
                  Messages appear here when they are rejected or use up their attempts.
                </Empty>
              }
              columns={[
                {
                  header: "Message",
                  cell: (row) => (
                    <>
                      <PayloadCell payload={row.body} />
                      <small className="mono muted">{row.id}</small>
                    </>
                  ),
                },
                { header: "Key", cell: (row) => row.key ?? <span className="muted">–</span> },
                { header: "Reason", wide: true, cell: (row) => <Reason text={row.reason} /> },
                { header: "Attempts", numeric: true, cell: (row) => row.attempts },
                { header: "Failed", numeric: true, cell: (row) => <Time ms={row.at} /> },
                {
                  header: "Actions",
                  cell: (row) => (
                    <div className="row">
                      <Action label="Replay" run={() => settle("replay", row)} done={replayed(1)} />
                      <Action
                        label="Drop"
                        danger
                        confirm={OPERATIONS.drop.question(`dead letter ${row.id}`)}
                        run={() => settle("drop", row)}
                        done={dropped(1)}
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
