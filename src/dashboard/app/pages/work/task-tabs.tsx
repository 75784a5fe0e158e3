/** The tabs of a type's list. Each counts the tasks that it would show. */
import type { ReactNode } from "react";
import type { TaskStage } from "../../../../index.ts";
import type { FilteredCounts } from "../../../../work/operations.ts";
import type { FilterFields } from "../../../server/routes/task-filter.ts";
import type { TaskTypeRow } from "../../../server/routes/tasks.ts";
import type { Loose } from "../../api.ts";
import { current, formatDuration, href, Tabs, useLive, useParams } from "../../components/index.ts";
import { Count } from "./parts.tsx";
import { STAGES, STATES } from "./task-state.tsx";

interface TabsProps {
  readonly filter: Loose<FilterFields> & { readonly type: string };
}

interface Counts extends FilteredCounts {
  readonly stageLowerBounds: readonly TaskStage[];
}

export function TypeTabs({ filter, summary }: TabsProps & { summary: TaskTypeRow | undefined }): ReactNode {
  const counts = summary && {
    states: summary.counts,
    lowerBounds: summary.lowerBounds,
    stages: summary.stages.counts,
    stageLowerBounds: summary.stages.lowerBounds,
  };
  const { runnable, oldestReadyMs = null } = summary?.stages ?? {};
  return (
    <>
      <CountedTabs filter={filter} counts={counts} />
      {runnable && runnable.count !== counts?.stages.ready && (
        <p className="muted">
          Runnable within their keys' limits: <Count value={runnable.count} isLowerBound={!runnable.isExact} />.
          {runnable.oldestMs !== null && ` The oldest has waited ${formatDuration(runnable.oldestMs)}.`}
        </p>
      )}
      {oldestReadyMs !== null && (
        <p className="muted">The oldest ready task has waited {formatDuration(oldestReadyMs)}.</p>
      )}
    </>
  );
}

export function FilteredTabs({ filter, intervalMs }: TabsProps & { intervalMs: number }): ReactNode {
  // The route ignores the state and stage. With them, another tab renews the counts as it does the list.
  const found = current(useLive("countTasksByStage", filter, intervalMs));
  const stageLowerBounds = STAGES.filter(({ state }) => found?.lowerBounds.includes(state)).map(({ stage }) => stage);
  return <CountedTabs filter={filter} counts={found && { ...found, stageLowerBounds }} />;
}

function CountedTabs({ filter, counts }: TabsProps & { counts: Counts | undefined }): ReactNode {
  const { state, stage, ...others } = filter;
  const kept = { ...others, period: useParams()["period"] };
  const total = counts && Object.values(counts.states).reduce((sum, count) => sum + count);
  const stateTabs = [{ label: "All", state: undefined }, ...STATES].map((tab) => ({
    label: tab.label,
    href: href("tasks", { ...kept, state: tab.state }),
    current: tab.state === state,
    count: tab.state ? counts?.states[tab.state] : total,
    isLowerBound: counts?.lowerBounds.some((bounded) => tab.state === undefined || bounded === tab.state),
  }));
  const stageTabs = STAGES.map((tab) => ({
    label: tab.label,
    href: href("tasks", { ...kept, stage: tab.stage }),
    current: tab.stage === stage,
    count: counts?.stages[tab.stage],
    isLowerBound: counts?.stageLowerBounds.includes(tab.stage),
  }));
  return (
    <>
      <Tabs label="State" tabs={stateTabs} />
      <Tabs label="Stage" tabs={stageTabs} />
    </>
  );
}
