/** A task type's stored settings, and the workers that differ from them. */
import type { ReactNode } from "react";
import type { TaskTypeDetails } from "../../../server/routes/tasks.ts";
import { Card, Empty, formatDuration, href, Loaded, Notice, Page, Table, useLive } from "../../components/index.ts";
import { plural } from "./parts.tsx";

type Stored = NonNullable<TaskTypeDetails["stored"]>;

const REFRESH_MS = 10_000;

function Value({ option, value }: { option: string; value: number | string | boolean | null }): ReactNode {
  if (value === null) return <span className="muted">unlimited</span>;
  if (typeof value !== "number" || !option.endsWith("Ms")) return String(value);
  return (
    <span>
      {value} <span className="muted">({formatDuration(value)})</span>
    </span>
  );
}

export function DifferingWorkersNotice({ type, stored }: { type: string; stored: Stored }): ReactNode {
  const count = stored.differingWorkers.filter(({ settings }) => settings !== null).length;
  if (count === 0) return null;
  return (
    <Notice tone="warn">
      This task type has{" "}
      <a href={href("tasks", { type, view: "settings" })}>{plural(count, "worker")} with other settings</a>. That is
      normal during a deploy.
    </Notice>
  );
}

export function TaskSettingsPage({ type }: { type: string }): ReactNode {
  const live = useLive("getTaskType", { type, withSettings: true }, REFRESH_MS);
  return (
    <Page
      title="Settings"
      crumbs={[
        { label: "Tasks", href: href("tasks") },
        { label: type, href: href("tasks", { type }) },
      ]}
    >
      <Loaded live={live}>{({ stored }) => stored && <SettingsCards {...stored} />}</Loaded>
    </Page>
  );
}

function SettingsCards({ settings, problem, workerCount, differingWorkers }: Stored): ReactNode {
  return settings === null ? (
    <Notice tone="warn">Nothing to show, because {problem}.</Notice>
  ) : (
    <>
      <Card title="Workers that differ">
        <Table
          label="Workers that differ"
          rows={differingWorkers.map((worker, at) => ({ ...worker, at }))}
          rowKey={({ at }) => at}
          empty={<Empty title={workerCount === 0 ? "No worker is running" : "All workers have the stored settings"} />}
          columns={[
            {
              header: "Worker",
              cell: ({ host, pid, session }) => (host && pid ? `process ${pid} on ${host}` : `session ${session}`),
            },
            {
              header: "Its settings",
              wide: true,
              cell: (worker) =>
                worker.settings === null ? (
                  <span className="muted">unknown: it runs another release</span>
                ) : (
                  Object.entries(worker.settings).map(([option, value]) => (
                    <div key={option}>
                      <code>{option}</code> is <Value option={option} value={value} /> instead of{" "}
                      <Value option={option} value={settings[option] ?? null} />
                    </div>
                  ))
                ),
            },
          ]}
        />
      </Card>
      <Card title="Stored settings">
        <Table
          label="Stored settings"
          rows={Object.entries(settings)}
          rowKey={([option]) => option}
          columns={[
            { header: "Option", cell: ([option]) => <code>{option}</code> },
            { header: "Value", cell: ([option, value]) => <Value option={option} value={value} /> },
          ]}
        />
      </Card>
    </>
  );
}
