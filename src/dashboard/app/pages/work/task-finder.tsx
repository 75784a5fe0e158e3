/** The search for a task ID, or for labels, in all types. */
import type { ReactNode } from "react";
import {
  Card,
  Empty,
  Loaded,
  navigate,
  Pager,
  Search,
  useLive,
  usePager,
  useParams,
  useSelection,
} from "../../components/index.ts";
import { useContinuedSearch } from "./task-search.tsx";
import { type ListedTask, TaskTable } from "./task-table.tsx";

export function TaskFinder(): ReactNode {
  const { id, labels } = useParams();
  return (
    <>
      <Search
        label="Find a task by ID"
        hasShortcut={false}
        value={id}
        onSearch={(text) => navigate("tasks", { id: text || undefined })}
      />
      <Search
        label="Find tasks by label (name=value)"
        hasShortcut={false}
        value={labels}
        onSearch={(text) => navigate("tasks", { labels: text || undefined })}
      />
    </>
  );
}

export function FoundTasks({ by }: { by: { id?: string; labels?: string | undefined } }): ReactNode {
  const { id, labels } = by;
  const pager = usePager(JSON.stringify(by));
  const selection = useSelection<ListedTask>(JSON.stringify(by));
  const live = useLive("listTasks", { ...by, cursor: pager.cursor }, 30_000);
  useContinuedSearch(live.data, pager);
  return (
    <Card title={`Tasks with ${id ? "this ID" : "these labels"}`}>
      <Loaded live={live}>
        {({ tasks, cursor }) => (
          <>
            <TaskTable
              tasks={tasks}
              selection={selection}
              showsType
              empty={
                cursor === null ? (
                  <Empty
                    title={`No ${pager.trail.length > 0 ? "further " : ""}task has the ${id ? `ID "${id}"` : `labels ${labels}`}`}
                  >
                    Enter the whole {id ? "ID" : "value"}. Finished tasks expire after keepMs, by default a day, or 14
                    days if failed.
                  </Empty>
                ) : (
                  <Empty title="No matches so far">Searching further types.</Empty>
                )
              }
            />
            <Pager pager={pager} next={cursor} />
          </>
        )}
      </Loaded>
    </Card>
  );
}
