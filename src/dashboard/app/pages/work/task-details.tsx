import { type ReactNode, useState } from "react";
import type { TaskReference } from "../../../../index.ts";
import type { ShownTask } from "../../../server/routes/as-shown.ts";
import type { TaskView } from "../../../server/routes/task-details.ts";
import type { StepFilter } from "../../../server/routes/task-steps.ts";
import {
  Action,
  Card,
  Facts,
  formatDuration,
  formatName,
  href,
  Loaded,
  Notice,
  navigate,
  Page,
  post,
  quoted,
  Time,
  useEntryState,
  useLive,
  useReadOnly,
} from "../../components/index.ts";
import { ErrorChain } from "./error-chain.tsx";
import { PayloadView, Reason } from "./parts.tsx";
import { DependencyGraph } from "./task-graph.tsx";
import { TaskGroups } from "./task-groups.tsx";
import { HoldSentence } from "./task-hold.tsx";
import { LabelLinks } from "./task-labels.tsx";
import { TaskLog } from "./task-log.tsx";
import { MessageForm, PendingMessages, RejectionNotice } from "./task-messages.tsx";
import { TaskOutputs } from "./task-outputs.tsx";
import { asShown, isFinished, StateBadge, stageLabel, TaskActions, WorkerLink } from "./task-state.tsx";
import { Timeline } from "./task-timeline.tsx";
import { attemptsOf, TaskLink, Waits } from "./task-waits.tsx";

/** Every request reads all the task's steps, so a task with more than this is polled less often. */
const MANY_STEPS = 1_000;

export function TaskDetails({ type, id }: TaskReference): ReactNode {
  const [filter, setFilter] = useEntryState<StepFilter>("steps", {});
  const [formRequests, setFormRequests] = useState(0);
  const readOnly = useReadOnly();
  // The last result stays while another page of steps loads, which keeps the scroll position and a draft message.
  const [last, setLast] = useState<TaskView>();
  const intervalMs = (last?.stepCount ?? 0) > MANY_STEPS ? 10_000 : 2_000;
  const polled = useLive("getTask", { type, id, ...filter }, intervalMs);
  if (polled.data !== undefined && polled.data !== last) setLast(polled.data);
  const live = polled.data === undefined && polled.error === undefined ? { ...polled, data: last } : polled;
  const crumbs = [
    { label: "Tasks", href: href("tasks") },
    { label: type, href: href("tasks", { type }) },
  ];
  return (
    <Page
      title={id}
      crumbs={crumbs}
      actions={
        live.data && (
          <>
            {!readOnly && !isFinished(live.data.state) && (
              <button type="button" onClick={() => setFormRequests(formRequests + 1)}>
                Send message
              </button>
            )}
            {live.data.stage === "suspended" && <Wake task={asShown({ ...live.data, type, id })} />}
            <TaskActions
              task={{ ...live.data, type, id }}
              onRemoved={() => navigate("tasks", { type, state: live.data?.state })}
            />
          </>
        )
      }
    >
      <Loaded live={live}>
        {(task) => (
          <>
            <RejectionNotice view={task} />
            {task.replacedBy && !isFinished(task.state) && (
              <Notice tone="warn">
                This task has been replaced, and is being cancelled. Its successor starts once its cleanups have ended.
              </Notice>
            )}
            <RetryNotice task={task} />
            <div className="columns">
              <Summary type={type} task={task} />
              <Card title="Input" padded>
                {task.input ? (
                  <PayloadView payload={task.input} />
                ) : (
                  <span className="muted">The task has no input, or it was not retained.</span>
                )}
              </Card>
            </div>
            {task.groups && <TaskGroups task={asShown({ ...task, type, id })} groups={task.groups} />}
            <MessageForm task={{ type, id }} view={task} requests={formRequests} />
            {task.pendingCount > 0 && <PendingMessages view={task} />}
            {task.progress && (
              <Card title="Progress" padded>
                <PayloadView payload={task.progress} />
              </Card>
            )}
            {task.resultError && (
              <Card title="Result" padded>
                {task.resultError}
              </Card>
            )}
            {task.result && (
              <Card title="Result" padded>
                <PayloadView payload={task.result} />
              </Card>
            )}
            {(task.stepCount > 0 || task.rewinds) && (
              <Timeline task={{ type, id }} view={task} filter={filter} onFilter={setFilter} />
            )}
            <TaskOutputs task={{ type, id }} intervalMs={isFinished(task.state) ? 60_000 : intervalMs} />
            {task.errors.length > 0 && <Attempts errors={task.errors} />}
            <TaskLog task={{ type, id }} intervalMs={intervalMs} />
            {task.after.length > 0 && <DependencyGraph type={type} id={id} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function RetryNotice({ task: { obstacle, repairs, settledWithFailures } }: { task: TaskView }): ReactNode {
  const refusal = obstacle?.reason ?? repairs?.refusal;
  if (refusal !== undefined)
    return (
      <Notice>
        Retry is not offered: {refusal}.
        {obstacle?.successor && (
          <div>
            Its unique key now belongs to <TaskLink task={obstacle.successor} />.
          </div>
        )}
      </Notice>
    );
  return (
    settledWithFailures !== undefined && (
      <Notice>
        The step {quoted(settledWithFailures)} has counted failed members, and a plain retry gets that count again. If
        it has failed the task, retry the members, and then use "Retry from here" at that step.
      </Notice>
    )
  );
}

function Wake({ task }: { task: ShownTask }): ReactNode {
  return (
    <Action
      label="Wake"
      confirm={`Replay task "${task.id}" on the deployed code now? No wait ends, and no finished step repeats.`}
      run={() => post("wakeTask", task)}
      done={`Woke ${task.id}`}
    />
  );
}

function Summary({ type, task }: { type: string; task: TaskView }): ReactNode {
  const { submittedAt, dueAt, startedAt, finishedAt } = task;
  return (
    <Card title="Status" padded>
      <Facts
        items={[
          ["State", <StateBadge key="state" state={task.state} />],
          [
            "Stage",
            task.stage === "blockedByKey" && task.heldBy?.cause === "pause" ? "Paused" : stageLabel(task.stage),
          ],
          ["Held because", task.heldBy && <HoldSentence type={type} parts={task.hold} />],
          ["Key", task.key && <a href={href("tasks", { type, key: task.key })}>{formatName(task.key)}</a>],
          ["Labels", task.labels && <LabelLinks labels={task.labels} />],
          ["Worker", task.worker && <WorkerLink worker={task.worker} />],
          ["Started", task.worker?.startedAt && <Time ms={task.worker.startedAt} />],
          ["Waiting for", waitingFor(task)],
          ["Postponed", task.postponed && `${task.postponed.code}: ${task.postponed.message}`],
          ["Parent", task.parent && <TaskLink task={task.parent} />],
          [
            "Group",
            task.group && (
              <a href={href("tasks", { type, prefix: task.group.prefix })}>{formatName(task.group.name)}</a>
            ),
          ],
          ["Follows", task.follows && <TaskLink task={task.follows} />],
          ["Follower", follower(task)],
          ["Replaces", task.replaces && <TaskLink task={task.replaces} />],
          ["Replaced by", task.replacedBy && <TaskLink task={task.replacedBy} />],
          ["Reason", task.reason && <Reason text={task.reason} />],
          ["Attempts", attemptsOf(task)],
          ["Submitted", submittedAt && <Time ms={submittedAt} />],
          ["Due", task.waitingFor ? undefined : dueAt && <Time ms={dueAt} />],
          ["Finished", finishedAt && <Time ms={finishedAt} />],
          [
            "Duration",
            submittedAt &&
              `${formatDuration(Math.max(0, (finishedAt ?? Date.now()) - submittedAt))} ${finishedAt ? "from submission to end" : "so far"}`,
          ],
          [
            "Last run",
            task.state === "done" && startedAt && finishedAt
              ? formatDuration(Math.max(0, finishedAt - startedAt))
              : undefined,
          ],
        ]}
      />
    </Card>
  );
}

function follower({ follower: task, lacksFollower }: TaskView): ReactNode {
  if (task === undefined) return undefined;
  return lacksFollower ? `${task.type} ${task.id} (not submitted yet, or no longer kept)` : <TaskLink task={task} />;
}

function waitingFor({ stage, by, waitingFor: waits, heldBy }: TaskView): ReactNode {
  if (waits !== undefined) return <Waits waits={waits} />;
  if (heldBy !== undefined && heldBy.cause !== "noWorker") return undefined;
  if (stage === "ready") return "a worker";
  return by === "limits" ? "per-key limits" : by;
}

function Attempts({ errors }: Pick<TaskView, "errors">): ReactNode {
  return (
    <Card title="Failed attempts">
      {errors.toReversed().map(({ attempt, startedAt, failedAt, error }, index) => (
        <details key={`${attempt} ${failedAt}`} className="attempt" open={index === 0}>
          <summary>
            <strong>Attempt {attempt}</strong>{" "}
            <span className="muted">
              failed <Time ms={failedAt} /> after {formatDuration(Math.max(0, failedAt - startedAt))}
            </span>{" "}
            {error.message}
          </summary>
          <ErrorChain error={error} />
        </details>
      ))}
    </Card>
  );
}
