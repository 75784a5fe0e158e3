import type { ReactNode } from "react";
import type { SagaName, ShownSaga } from "../../../incidents/stuck-sagas.ts";
import type { SagaStatus } from "../../../index.ts";
import type { SagaOffer } from "../../server/routes/saga-repairs.ts";
import {
  Action,
  Badge,
  Card,
  Empty,
  Facts,
  href,
  Loaded,
  Page,
  Pager,
  post,
  Table,
  Tabs,
  Time,
  type Tone,
  useLive,
  usePager,
  useParams,
} from "../components/index.ts";

const TONES: Readonly<Record<string, Tone>> = {
  done: "good",
  begun: "info",
  running: "info",
  compensating: "warn",
  refused: "warn",
  failed: "bad",
  stuck: "bad",
};

export function SagasPage(): ReactNode {
  const { kind: selected, type, id } = useParams();
  const kind = selected === "tcc" ? "tcc" : "saga";
  return type === undefined || id === undefined ? (
    <StuckSagas kind={kind} />
  ) : (
    <SagaDetail kind={kind} type={type} id={id} />
  );
}

function StuckSagas({ kind }: Pick<SagaName, "kind">): ReactNode {
  const pager = usePager(kind);
  const live = useLive("listStuckSagas", { kind, cursor: pager.cursor, withOffers: true }, 5_000);
  return (
    <Page title="Stuck sagas">
      <Tabs
        label="Kind"
        tabs={[
          { label: "Sagas", href: href("sagas"), current: kind === "saga" },
          { label: "Try-confirm-cancel", href: href("sagas", { kind: "tcc" }), current: kind === "tcc" },
        ]}
      />
      <Loaded live={live}>
        {({ rows, next }) => (
          <Card>
            <Table
              label="Stuck sagas"
              rows={rows}
              rowKey={({ type, id }) => `${type}//${id}`}
              empty={
                next === null && pager.cursor === undefined ? (
                  <Empty title="Nothing is stuck">
                    A saga is stuck when a compensation, or a step after the pivot, has used all its attempts, or when
                    no running definition has its steps.
                  </Empty>
                ) : (
                  <Empty title="Nothing is stuck on this page">
                    Each page searches only part of the unfinished sagas.
                  </Empty>
                )
              }
              columns={[
                { header: "ID", cell: ({ type, id }) => <a href={href("sagas", { kind, type, id })}>{id}</a> },
                { header: "Type", cell: ({ type }) => type },
                { header: "Reason", cell: ({ reason }) => reason },
                { header: "Started", cell: ({ startedAt }) => <Time ms={startedAt} /> },
                { header: "Actions", cell: (saga) => <SagaAction saga={saga} offer={saga.offer} /> },
              ]}
            />
            <Pager pager={pager} next={next} />
          </Card>
        )}
      </Loaded>
    </Page>
  );
}

function SagaDetail(name: SagaName): ReactNode {
  const live = useLive("getSaga", name);
  return (
    <Page
      title={name.id}
      crumbs={[{ label: "Stuck sagas", href: href("sagas", { kind: name.kind }) }]}
      actions={
        live.data && (
          <SagaAction
            saga={{ ...name, startedAt: live.data.startedAt, repairs: live.data.audit.length }}
            offer={live.data.offer}
          />
        )
      }
    >
      <Loaded live={live}>
        {(saga) => (
          <>
            <Card padded>
              <Facts
                items={[
                  ["Type", name.type],
                  ["State", stateBadge(saga.state)],
                  ["Reason", saga.reason ?? undefined],
                  ["Started", <Time key="started" ms={saga.startedAt} />],
                  ["Last failure", saga.failedAt && <Time ms={saga.failedAt} />],
                  ["Repairs", saga.audit.length > 0 ? <Repairs audit={saga.audit} /> : undefined],
                ]}
              />
            </Card>
            <Card title="Steps">
              <Table
                label="Steps"
                rows={Object.entries(saga.steps)}
                rowKey={([step]) => step}
                empty={<Empty title="No step has started" />}
                columns={[
                  { header: "Step", cell: ([step]) => step },
                  { header: "Run", cell: ([, { run }]) => stateBadge(run) },
                  { header: "Compensation", cell: ([, { undo }]) => (undo ? stateBadge(undo) : "–") },
                  { header: "Output", cell: ([, { missing }]) => missing ?? "–" },
                  { header: "Last error", cell: ([, { reason }]) => reason ?? "–" },
                  {
                    header: "Attempts",
                    numeric: true,
                    cell: ([, { attempts, undoAttempts }]) => undoAttempts ?? attempts,
                  },
                ]}
              />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Repairs({ audit }: Pick<SagaStatus<unknown>, "audit">): ReactNode {
  return audit.map(({ at, did, step, by }) => (
    <div key={`${at} ${did} ${step}`}>
      {did === "retry" ? "Retried" : `Skipped ${step}`} by {by}, <Time ms={at} />
    </div>
  ));
}

function stateBadge(state: string): ReactNode {
  return <Badge tone={TONES[state]}>{state}</Badge>;
}

function SagaAction({ saga, offer }: { saga: ShownSaga; offer: SagaOffer | undefined }): ReactNode {
  const { kind, type, id, startedAt, repairs } = saga;
  const shown = { kind, type, id, startedAt, repairs };
  if (offer === "cancelling") return <Badge>cancellation requested</Badge>;
  if (offer === "needsDefinition") return <span className="muted">Start a process that defines it.</span>;
  if (offer === "retry") {
    const question = `Run the failed steps of "${id}" again?`;
    return (
      <Action key={offer} label="Retry" confirm={question} run={() => post("retrySaga", shown)} done="Saga resumed" />
    );
  }
  return (
    offer && (
      <Action
        key={offer}
        label="Cancel saga"
        danger
        confirm={`Cancel "${id}" and compensate its steps?`}
        run={() => post("cancelSaga", shown)}
        done="Cancellation requested"
      />
    )
  );
}
