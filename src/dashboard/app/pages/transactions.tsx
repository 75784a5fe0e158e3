import type { ReactNode } from "react";
import type { TransactionView } from "../../../index.ts";
import { Badge, Card, Empty, formatCount, Loaded, Notice, Page, Table, Time, useLive } from "../components/index.ts";
import { OutcomeChart, Participants } from "./outcomes.tsx";

export function TransactionsPage(): ReactNode {
  const live = useLive("listTransactions", {});
  return (
    <Page title="Transactions">
      <RecentOutcomes />
      <Loaded live={live}>
        {({ rows, total }) => (
          <>
            <Card
              title="In flight and in doubt"
              actions={total > rows.length && `Oldest ${rows.length} of ${formatCount(total)}`}
            >
              <Table
                label="Transactions"
                rows={rows}
                rowKey={({ name }) => name}
                empty={
                  <Empty title="No transactions are in doubt">
                    A transaction appears here if it is slow or its coordinator has failed.
                  </Empty>
                }
                columns={[
                  {
                    header: "Name",
                    cell: ({ name, note }) => (
                      <>
                        <code>{name}</code>
                        {note !== "" && <div className="muted">{note}</div>}
                      </>
                    ),
                  },
                  { header: "State", cell: ({ state }) => <Badge tone="warn">{state}</Badge> },
                  { header: "Coordinator", cell: coordinator },
                  {
                    header: "Participants",
                    cell: ({ participants, votes }) =>
                      Object.entries(participants ?? votes).map(([name, state]) => (
                        <div key={name}>
                          {name} <span className="muted">{state}</span>
                        </div>
                      )),
                  },
                  { header: "Waiting for", cell: ({ waiting }) => waiting.join(", ") || "–" },
                  { header: "Started", cell: ({ at }) => <Time ms={at} /> },
                ]}
              />
            </Card>
            <span className="muted">
              To decide a transaction manually, check its participants and run <code>quorate txn resolve</code>.
              Three-phase transactions are recorded in their participants: list them all with{" "}
              <code>quorate txn list --participants</code>.
            </span>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function RecentOutcomes(): ReactNode {
  const live = useLive("listTransactions", { outcomes: true });
  if (live.error?.status === 403)
    return (
      <Notice>
        Outcomes and failing participants are not shown, because you may not read <code>txn/audit/</code>.
      </Notice>
    );
  return (
    <Loaded live={live}>
      {({ outcomes }) =>
        outcomes && (
          <>
            <OutcomeChart title="Outcomes" outcomes={outcomes} />
            <Participants outcomes={outcomes} />
            <span className="muted">
              These figures come from the end of the audit log, and count each attempt when it ends. They leave out
              sagas, decisions by recovery or an operator, attempts that reached no participant, clients whose log is
              off, and what a process could not write before it crashed or while the store was down.
            </span>
          </>
        )
      }
    </Loaded>
  );
}

function coordinator({ protocol, ownerLives }: TransactionView): ReactNode {
  if (protocol === "3pc") return <Badge>Three-phase</Badge>;
  return ownerLives ? <Badge tone="good">Running</Badge> : <Badge tone="bad">Gone</Badge>;
}
