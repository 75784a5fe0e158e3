import type { ReactNode } from "react";
import type { TaskPage, TaskState } from "../../../../index.ts";
import type { TaskTypeRow } from "../../../server/routes/tasks.ts";
import {
  Card,
  Empty,
  formatName,
  href,
  Loaded,
  Notice,
  navigate,
  Page,
  Pager,
  post,
  Time,
  useLive,
  usePager,
  useParams,
  useSelection,
} from "../../components/index.ts";
import { Activity } from "./activity.tsx";
import { useBulkWork } from "./bulk-work.tsx";
import { FailedTaskActions, FailedTaskProgress } from "./failed-tasks.tsx";
import { IncidentTasksPage } from "./incident-tasks.tsx";
import { KeyPauseNotice } from "./key-pause.tsx";
import { OutageNotice } from "./outages.tsx";
import { Count, NameTable, NoWorkerNotice, PauseAction, StatusBadge, WorkerCount } from "./parts.tsx";
import { StepDurationsPage } from "./step-durations.tsx";
import { TaskDetails } from "./task-details.tsx";
import { FoundTasks, TaskFinder } from "./task-finder.tsx";
import { TaskKeysPage } from "./task-keys.tsx";
import { TaskMatches } from "./task-matches.tsx";
import { hasFields, PrefixField, TaskSearch, useContinuedSearch, useTaskSearch } from "./task-search.tsx";
import { DifferingWorkersNotice, TaskSettingsPage } from "./task-settings.tsx";
import { STAGES, STATES } from "./task-state.tsx";
import { SubmitButton, SubmitPage } from "./task-submit.tsx";
import { type ListedTask, TaskTable } from "./task-table.tsx";
import { FilteredTabs, TypeTabs } from "./task-tabs.tsx";

const SEARCH_INTERVAL_MS = 30_000;

export function TasksPage(): ReactNode {
  const { type, id, view } = useParams();
  if (view === "submit") return <SubmitPage key={type} type={type} />;
  if (type === undefined) return <TypeList />;
  if (view === "keys") return <TaskKeysPage key={type} type={type} />;
  if (view === "steps") return <StepDurationsPage key={type} type={type} />;
  if (view === "settings") return <TaskSettingsPage key={type} type={type} />;
  if (view === "postponed" || view === "failedCleanup") return <IncidentTasksPage key={type} type={type} kind={view} />;
  if (id === undefined) return <TaskList key={type} type={type} />;
  return <TaskDetails key={JSON.stringify([type, id])} type={type} id={id} />;
}

function PauseType({ row: { name, paused, pauseRevision } }: { row: TaskTypeRow }): ReactNode {
  return (
    <PauseAction
      kind="task"
      name={name}
      paused={paused}
      set={(to) => post("setTaskTypePaused", { type: name, paused: to, pauseRevision })}
    />
  );
}

function TypeList(): ReactNode {
  const { search, id, labels } = useParams();
  const pager = usePager(search);
  const live = useLive("listTaskTypes", { search, after: pager.cursor });
  return (
    <Page
      title="Tasks"
      actions={
        <>
          <TaskFinder />
          <SubmitButton />
        </>
      }
    >
      {(id || labels) && <FoundTasks by={id ? { id } : { labels }} />}
      <NameTable
        path="tasks"
        noun="task types"
        hint="Submit a task with q.tasks.type(name).submit(input)."
        live={live}
        pager={pager}
        columns={[
          {
            header: "Type",
            cell: ({ name, counts }) => (
              <>
                <a href={href("tasks", { type: name })}>{formatName(name)}</a>
                <div className="state-bar" aria-hidden="true">
                  {STATES.map(
                    ({ state, tone }) =>
                      counts[state] > 0 && <span key={state} data-tone={tone} style={{ flexGrow: counts[state] }} />,
                  )}
                </div>
              </>
            ),
          },
          { header: "Status", cell: (row) => <StatusBadge {...row} /> },
          { header: "Workers", numeric: true, cell: (row) => <WorkerCount {...row} /> },
          {
            header: "Runnable",
            numeric: true,
            cell: ({ stages }) => <Count value={stages.runnable.count} isLowerBound={!stages.runnable.isExact} />,
          },
          ...STATES.map(({ state, label }) => ({
            header: label,
            numeric: true,
            cell: ({ name, counts, lowerBounds }: TaskTypeRow) =>
              counts[state] === 0 && !lowerBounds.includes(state) ? (
                <Count value={0} />
              ) : (
                <a
                  href={href("tasks", { type: name, state })}
                  aria-label={`${lowerBounds.includes(state) ? "at least " : ""}${counts[state]} ${state}`}
                >
                  <Count value={counts[state]} bad={state === "failed"} isLowerBound={lowerBounds.includes(state)} />
                </a>
              ),
          })),
          { header: "Actions", cell: (row) => <PauseType row={row} /> },
        ]}
      />
    </Page>
  );
}

function describeOrder(state: TaskState | undefined, sortedBy: TaskPage["sortedBy"]): string {
  if (sortedBy === "id") {
    return "Too many tasks to sort by time. They are in descending ID order, which is newest first for generated IDs.";
  }
  return state === undefined ? "Newest submission first." : "Newest first, by when they reached this state.";
}

function TaskList({ type }: { type: string }): ReactNode {
  const { prefix, ...wanted } = useParams();
  const search = useTaskSearch();
  const isSearch = hasFields(search);
  const selectedStage = STAGES.find((entry) => entry.stage === wanted.stage);
  const selected = selectedStage ?? STATES.find((entry) => entry.state === wanted.state);
  const stage = selectedStage?.stage;
  const state = selected?.state;
  const filter = { type, state, stage, prefix, ...search };
  const pager = usePager(JSON.stringify(filter));
  const selection = useSelection<ListedTask>(JSON.stringify(filter));
  const onFailed = useBulkWork();
  const { data: summary, error } = useLive("getTaskType", { type, withSettings: true });
  const live = useLive("listTasks", { ...filter, cursor: pager.cursor }, isSearch ? SEARCH_INTERVAL_MS : 2_000);
  useContinuedSearch(isSearch ? live.data : undefined, pager);
  return (
    <Page
      title={formatName(type)}
      crumbs={[{ label: "Tasks", href: href("tasks") }]}
      actions={
        summary && (
          <>
            {summary.counts.failed > 0 && <FailedTaskActions type={type} work={onFailed} />}
            <button type="button" onClick={() => navigate("tasks", { type, view: "keys" })}>
              Limits by key
            </button>
            <button type="button" onClick={() => navigate("tasks", { type, view: "steps" })}>
              Step durations
            </button>
            <button type="button" onClick={() => navigate("tasks", { type, view: "settings" })}>
              Settings
            </button>
            <SubmitButton type={type} />
            <PauseType row={summary} />
          </>
        )
      }
    >
      <FailedTaskProgress work={onFailed} />
      {summary?.paused && <Notice tone="warn">This task type is paused. Workers start no new tasks.</Notice>}
      {search.key !== undefined && <KeyPauseNotice type={type} name={search.key} />}
      {summary?.lacksWorker && <NoWorkerNotice noun="Tasks" />}
      {summary && <OutageNotice {...summary} />}
      {error && !live.error && <Notice tone="bad">Could not count the tasks: {error.message}</Notice>}
      {summary?.stored && <DifferingWorkersNotice type={type} stored={summary.stored} />}
      {isSearch || prefix !== undefined ? (
        <FilteredTabs filter={filter} intervalMs={isSearch ? SEARCH_INTERVAL_MS : 5_000} />
      ) : (
        <TypeTabs filter={filter} summary={error ? undefined : summary} />
      )}
      <Card title={`${selected?.label ?? "All"} tasks`} actions={<PrefixField />}>
        <TaskSearch />
        <TaskMatches filter={filter} />
        <Loaded live={live}>
          {({ tasks, cursor, sortedBy, reached }) => (
            <>
              {tasks.length > 0 && <p className="table-note muted">{describeOrder(state, sortedBy)}</p>}
              <TaskTable
                tasks={tasks}
                selection={selection}
                empty={
                  cursor === null ? (
                    <Empty title="No matching tasks">
                      Finished tasks expire after keepMs, by default a day, or 14 days if failed.
                    </Empty>
                  ) : (
                    <Empty title="No matches so far">
                      {isSearch ? (
                        <>
                          Searching the tasks submitted <Time ms={reached} />. Select Clear to stop.
                        </>
                      ) : (
                        "Select Next to continue the search."
                      )}
                    </Empty>
                  )
                }
              />
              <Pager pager={pager} next={cursor} />
            </>
          )}
        </Loaded>
      </Card>
      <Activity type={type} />
    </Page>
  );
}
