import type { ReactNode } from "react";
import type { TaskView } from "../../../src/dashboard/routes/task-details.ts";
import type { TaskError, TaskReference } from "../../../src/index.ts";
import {
  Badge,
  Card,
  Code,
  Facts,
  formatDuration,
  href,
  Loaded,
  navigate,
  Page,
  Time,
  useLive,
} from "../../components/index.ts";
import { PayloadView } from "./parts.tsx";
import { DependencyGraph } from "./task-graph.tsx";
import { StateBadge, TaskActions } from "./task-state.tsx";

export function TaskDetails({ type, id }: TaskReference): ReactNode {
  const live = useLive("getTask", { type, id });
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
          <TaskActions
            task={{ type, id, state: live.data.state }}
            onRemoved={() => navigate("tasks", { type, state: live.data?.state })}
          />
        )
      }
    >
      <Loaded live={live}>
        {(task) => (
          <>
            <div className="columns">
              <Summary task={task} />
              <Card title="Input" padded>
                {task.input ? (
                  <PayloadView payload={task.input} />
                ) : (
                  <span className="muted">The task has no input, or it was not retained.</span>
                )}
              </Card>
            </div>
            {task.progress && (
              <Card title="Progress" padded>
                <PayloadView payload={task.progress} />
              </Card>
            )}
            {task.result && (
              <Card title="Result" padded>
                <PayloadView payload={task.result} />
              </Card>
            )}
            {task.errors.length > 0 && <Attempts errors={task.errors} />}
            {task.after.length > 0 && <DependencyGraph type={type} id={id} />}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Summary({ task }: { task: TaskView }): ReactNode {
  const { submittedAt, dueAt, startedAt, finishedAt } = task;
  return (
    <Card title="Status" padded>
      <Facts
        items={[
          ["State", <StateBadge key="state" state={task.state} />],
          ["Waiting for", task.by === "limits" ? "per-key limits" : task.by],
          ["Reason", task.reason],
          ["Attempts", task.attempts],
          ["Submitted", submittedAt && <Time ms={submittedAt} />],
          ["Due", dueAt && <Time ms={dueAt} />],
          ["Finished", finishedAt && <Time ms={finishedAt} />],
          [
            "Run time",
            task.state === "done" && startedAt && finishedAt
              ? formatDuration(Math.max(0, finishedAt - startedAt))
              : undefined,
          ],
        ]}
      />
    </Card>
  );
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

function ErrorChain({
  error: { name, message, stack = "", code, cause, errors = [] },
  label,
}: {
  error: TaskError;
  label?: string;
}): ReactNode {
  // The stack does not contain the message if the message was changed after the error was created.
  const text = stack !== "" && stack.includes(message) ? stack : `${name}: ${message}\n${stack}`;
  return (
    <div className="error-chain">
      {(label || code) && (
        <div className="row">
          {label && <strong>{label}</strong>}
          {code && <Badge tone="bad">{code}</Badge>}
        </div>
      )}
      <Code>{text}</Code>
      {[...errors.entries()].map(([index, inner]) => (
        <ErrorChain key={index} error={inner} label={`Error ${index + 1}`} />
      ))}
      {cause && <ErrorChain error={cause} label="Caused by" />}
    </div>
  );
}
