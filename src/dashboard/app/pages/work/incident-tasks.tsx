/** The list of all tasks of an incident. */
import type { ReactNode } from "react";
import type { ListedIncident } from "../../../../work/operations.ts";
import {
  Card,
  Empty,
  href,
  Loaded,
  Notice,
  Page,
  Pager,
  useLive,
  usePager,
  useSelection,
} from "../../components/index.ts";
import { type ListedTask, TaskTable } from "./task-table.tsx";

const TITLES: Record<ListedIncident, string> = { postponed: "Postponed tasks", failedCleanup: "Failed cleanups" };

export function IncidentTasksPage({ type, kind }: { type: string; kind: ListedIncident }): ReactNode {
  const pager = usePager(kind);
  const selection = useSelection<ListedTask>(kind);
  const live = useLive("getIncidentTasks", { type, kind, cursor: pager.cursor }, 5_000);
  const crumbs = [
    { label: "Tasks", href: href("tasks") },
    { label: type, href: href("tasks", { type }) },
  ];
  return (
    <Page title={TITLES[kind]} crumbs={crumbs}>
      <Loaded live={live}>
        {({ tasks, cursor, isPartial }) => (
          <>
            {isPartial && <Notice>There may be others, because the search reads only the front of the queue.</Notice>}
            <Card>
              <TaskTable
                tasks={tasks}
                selection={selection}
                empty={<Empty title={`No ${TITLES[kind].toLowerCase()}`} />}
              />
              <Pager pager={pager} next={cursor} />
            </Card>
          </>
        )}
      </Loaded>
    </Page>
  );
}
