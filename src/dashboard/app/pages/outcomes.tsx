/** The outcomes of transactions over time, and their participants. */
import type { ReactNode } from "react";
import type { Outcomes, ParticipantRow } from "../../../incidents/outcomes.ts";
import { Badge, Card, formatCount, formatDuration, LineChart, Table, Time } from "../components/index.ts";
import { Count, Reason } from "./work/parts.tsx";

const LINES = [
  { field: "committed", label: "Committed", color: "#10a37f" },
  { field: "aborted", label: "Aborted", color: "#e08c0b" },
  { field: "unknown", label: "Unknown", color: "#e5484d" },
] as const;

export function OutcomeChart({
  outcomes,
  title,
  actions,
}: {
  outcomes: Outcomes;
  title: string;
  actions?: ReactNode;
}): ReactNode {
  const { committed, aborted, unknown, coveredMs, bucketMs } = outcomes;
  const filling = outcomes.buckets.at(-1);
  // A point that has only just begun would look like a fall to zero.
  const buckets = outcomes.buckets.filter(
    (bucket) => bucket !== filling || LINES.some(({ field }) => bucket[field] > 0),
  );
  const period = `the last ${formatDuration(coveredMs)}`;
  return (
    <Card title={title} actions={actions} padded>
      {committed + aborted + unknown === 0 ? (
        <div className="muted">
          The audit log has no transaction in {period}. Clients with <code>transactions.auditMs: 0</code> record none.
        </div>
      ) : (
        <>
          <div>
            {formatCount(committed)} committed, {formatCount(aborted)} aborted and {formatCount(unknown)} unknown in{" "}
            {period}.{" "}
            <span className="muted">Each point covers {formatDuration(bucketMs)}. Conflicts count as aborts.</span>
          </div>
          <LineChart
            label="Transactions"
            times={buckets.map(({ at }) => at)}
            series={LINES.map((line) => ({ ...line, values: buckets.map((bucket) => bucket[line.field]) }))}
            incompleteAfter={(filling?.at ?? 0) - 1}
          />
        </>
      )}
    </Card>
  );
}

export function Participants({
  outcomes: { participants, participantCount, unattributed },
}: {
  outcomes: Outcomes;
}): ReactNode {
  if (participants.length === 0) return null;
  const notes = [
    participantCount > participants.length && `${participants.length} of ${formatCount(participantCount)}`,
    unattributed > 0 &&
      `Aborts that are no participant's failure, such as conflicts and refusals: ${formatCount(unattributed)}`,
  ];
  return (
    <Card title="Participants" actions={<span className="muted">{notes.filter(Boolean).join(". ")}</span>}>
      <Table
        label="Participants"
        rows={participants}
        rowKey={({ name }) => name}
        columns={[
          { header: "Name", cell: ({ name }) => name },
          { header: "Status", cell: status },
          { header: "Committed", numeric: true, cell: ({ committed }) => <Count value={committed} /> },
          { header: "Failures caused", numeric: true, cell: ({ failures }) => <Count value={failures} bad /> },
          {
            header: "Latest error",
            wide: true,
            cell: ({ lastFailure }) => lastFailure && <Reason text={lastFailure.error} />,
          },
          { header: "Last failed", numeric: true, cell: ({ lastFailure }) => <Time ms={lastFailure?.at} /> },
          { header: "Refusals", numeric: true, cell: ({ refusals }) => <Count value={refusals} /> },
          {
            header: "Latest refusal",
            wide: true,
            cell: ({ lastRefusal }) => lastRefusal && <Reason text={lastRefusal.text} />,
          },
        ]}
      />
    </Card>
  );
}

function status({ isFailing, consecutive }: ParticipantRow): ReactNode {
  if (isFailing) return <Badge tone="bad">Failing</Badge>;
  return consecutive > 0 ? <Badge tone="warn">Failed last time</Badge> : <Badge tone="good">OK</Badge>;
}
