/** Checks that each call has one child and gets its outcome, and that cancelling a task cancels its children. */
import type { HandlerRun, Observation } from "../../steps/history.ts";
import { existsAt, recordAt, runText, type StepsChecker, type TaskView, type WorkflowView } from "./workflow-view.ts";

export const oneChild: StepsChecker = {
  name: "each call has one child",
  *check(view) {
    for (const child of view.tasks.values()) {
      const { id, parentId, createdAt, records, runs } = child;
      const ended = records.findIndex(({ record }) => record.state === "done" || record.state === "cancelled");
      if (ended >= 0 && ended < records.length - 1) yield `the task ${id} changed after it had finished`;
      if (parentId === null) continue;
      const parent = view.taskOf({ id: parentId });
      if (!parent.stepWrites.some(({ revision, step }) => revision === createdAt && step.child?.id === id)) {
        yield `the child ${id} was submitted at ${createdAt} without a step of ${parentId}`;
      }
      if (!parent.claims.some((claim) => existsAt(claim, createdAt))) {
        yield `the child ${id} was submitted at ${createdAt}, when no worker held ${parentId}`;
      }
      const label = runs[0]?.site?.label;
      if (label === undefined) continue;
      const previous = childrenOf(view, parentId, label).findLast((other) => other.createdAt < createdAt);
      if (previous === undefined) continue;
      // A retry replaces a child that was cancelled or purged, or whose call it has discarded.
      const isGone = previous.purgedAt < createdAt || recordAt(previous, createdAt)?.state === "cancelled";
      const retries = isGone ? parent.retries : view.discards(parent, label, createdAt);
      if (retries.some(({ revision }) => revision > previous.createdAt && revision < createdAt)) continue;
      yield `instruction ${label} of ${parentId} has the children ${previous.id} and ${id}`;
    }
  },
};

export const childOutcomes: StepsChecker = {
  name: "a call returns the outcome of its child",
  *check(view) {
    for (const run of view.history.runs) {
      for (const observation of run.observations) {
        if (isExplained(view, run, observation)) continue;
        yield `no child had the outcome ${JSON.stringify(observation.seen)} of instruction ${observation.label} of ${runText(run)}`;
      }
    }
  },
};

export const cancellation: StepsChecker = {
  name: "cancellation reaches the children",
  *check(view) {
    for (const child of view.tasks.values()) {
      const end = child.parentId === null ? undefined : view.taskOf({ id: child.parentId }).records.at(-1);
      if (end?.record.state !== "cancelled") continue;
      if (child.retries.some(({ revision }) => revision > end.revision)) {
        yield `the child ${child.id} was retried after ${child.parentId} was cancelled at ${end.revision}`;
      }
      if (recordAt(child, end.revision)?.state !== "open") continue;
      if (child.cancellations.some((request) => existsAt(request, end.revision))) continue;
      yield `${child.parentId} was cancelled at ${end.revision}, but its child ${child.id} was not`;
    }
  },
};

/** Returns the children of a call that have run, oldest first. */
function childrenOf({ tasks }: WorkflowView, id: string, label: number): TaskView[] {
  return [...tasks.values()].filter(({ runs: [run] }) => run?.site?.id === id && run.site.label === label);
}

function isExplained(view: WorkflowView, run: HandlerRun, { label, seen }: Observation): boolean {
  const children = childrenOf(view, run.id, label);
  if (seen.kind === "child result") {
    return children.some(
      ({ runs, records }) => records.at(-1)?.record.state === "done" && runs.at(-1)?.index === seen.run,
    );
  }
  if (seen.kind !== "child error") return true;
  const state = seen.code === "TASK_FAILED" ? "failed" : "cancelled";
  return [...view.tasks.values()].some(
    (child) =>
      child.parentId === run.id &&
      seen.text.includes(`${child.id} `) &&
      (child.runs.length === 0 || children.includes(child)) &&
      (seen.code === "TASK_UNKNOWN"
        ? Number.isFinite(child.purgedAt)
        : child.records.some(({ record }) => record.state === state)),
  );
}
