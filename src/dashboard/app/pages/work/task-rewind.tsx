/** The dialog that shows the dry run of a rewind, and then performs it. */
import { type ReactNode, useEffect, useRef, useState } from "react";
import type { TaskRewindResult } from "../../../../index.ts";
import type { Checkpoints } from "../../../../work/operations.ts";
import type { RewindPreview } from "../../../server/routes/task-rewind.ts";
import type { StepReference } from "../../../server/routes/task-steps.ts";
import { describeFailure } from "../../api.ts";
import {
  Action,
  ApiError,
  Checkbox,
  Facts,
  formatCount,
  get,
  type Live,
  Loaded,
  NOT_LOADED,
  Notice,
  post,
} from "../../components/index.ts";
import { RestartedDescendants } from "./checkpoint-choices.tsx";
import { newId } from "./task-messages.tsx";
import { abandonment } from "./task-repairs.ts";

const MAX_LISTED = 50;

const IF_MOVING = '. If the task keeps moving, select "Also repeat any later steps".';

const NOT_REWOUND = {
  duplicate: "This rewind has been applied.",
  finished: "The task has finished, so it cannot be rewound.",
  cancelling: "The task is being cancelled, so it cannot be rewound.",
};

const MESSAGE_CHOICES = [
  ["discard", "Discard them: the task waits for new ones"],
  ["keep", "Keep them: an earlier approval applies to the new results"],
] as const;

export function stepLabel({ kind, name, occurrence }: TaskRewindResult["steps"][number]): string {
  return `${kind} "${name}"${occurrence > 1 ? ` #${occurrence}` : ""}`;
}

interface RewindProps {
  readonly step: StepReference;
  readonly hasStepFailed: boolean;
  readonly hasTaskFailed: boolean;
  readonly onClose: () => void;
}

export function RewindDialog({ step, hasStepFailed, hasTaskFailed, onClose }: RewindProps): ReactNode {
  const dialog = useRef<HTMLDialogElement>(null);
  // With one ID for the dialog, a second click after a lost response does not rewind twice.
  const [rewindId] = useState(newId);
  const [messages, setMessages] = useState<"keep" | "discard">();
  const [sleeps, setSleeps] = useState<"restart" | "keep">("restart");
  const [includesLater, setIncludesLater] = useState(false);
  const [problem, setProblem] = useState<string>();
  const input = { ...step, rewindId, includeFailed: true, messages: messages ?? "discard" };
  // It is not polled: the list must not change between reading it and confirming it.
  const [preview, setPreview] = useState<Live<RewindPreview>>(NOT_LOADED);
  const [checkpoints, setCheckpoints] = useState<Checkpoints>();
  const loadPreview = (): void => {
    setPreview(NOT_LOADED);
    Promise.all([get("previewRewind", input), get("getCheckpointsFrom", step)]).then(
      ([data, found]) => {
        setCheckpoints(found);
        // The choice was made for other messages.
        if (preview.data && messagesOf(preview.data) !== messagesOf(data)) setMessages(undefined);
        setPreview({ data, receivedAt: Date.now() });
      },
      (error: ApiError) => setPreview({ ...NOT_LOADED, error }),
    );
  };
  useEffect(() => {
    dialog.current?.showModal();
    loadPreview();
  }, []);
  const rewind = async (): Promise<void> => {
    try {
      const { outcome } = await post("rewindTask", {
        ...input,
        ...(preview.data as RewindPreview),
        sleeps,
        includesLater,
      });
      if (outcome === "finished" || outcome === "cancelling") throw new Error(NOT_REWOUND[outcome]);
      dialog.current?.close();
    } catch (error) {
      // The toast is behind the modal dialog.
      const mayHaveMoved =
        error instanceof ApiError && error.code === "FAILED_PRECONDITION" && !hasTaskFailed && !includesLater;
      setProblem(describeFailure(error) + (mayHaveMoved ? IF_MOVING : ""));
      if (!(error instanceof ApiError && error.isOutcomeUnknown)) loadPreview();
      throw error;
    }
  };
  return (
    <dialog ref={dialog} className="rewind" aria-label="Rewind" onClose={onClose}>
      <h2>Rewind to the {stepLabel(step)}</h2>
      <p>
        {hasStepFailed
          ? "This step has failed, so it runs again and keeps its idempotency key. Any later steps"
          : "This step and any later ones"}{" "}
        lose their results and run again with new idempotency keys, so their side effects happen again.{" "}
        {hasTaskFailed
          ? "If a step in another branch has failed the task, it runs again with its old key."
          : "A running attempt is aborted."}
        {preview.data && abandonment(preview.data)}
        {checkpoints && lostCheckpoint(checkpoints, hasTaskFailed)}
        {checkpoints && <RestartedDescendants {...checkpoints} />}
      </p>
      <Loaded live={preview}>{({ expected }) => <DryRun result={expected} />}</Loaded>
      {preview.error && (
        <button type="button" onClick={loadPreview}>
          Try again
        </button>
      )}
      <fieldset>
        <legend>Messages</legend>
        {MESSAGE_CHOICES.map(([choice, label]) => (
          <label key={choice}>
            <input type="radio" name="messages" checked={messages === choice} onChange={() => setMessages(choice)} />
            {label}
          </label>
        ))}
      </fieldset>
      {preview.data?.expected.steps.some(({ kind }) => kind === "sleep") && (
        <label>
          <input
            type="checkbox"
            checked={sleeps === "keep"}
            onChange={({ target }) => setSleeps(target.checked ? "keep" : "restart")}
          />
          Keep the due times of sleeps
        </label>
      )}
      {!hasTaskFailed && (
        <Checkbox
          label="Also repeat any later steps, and include later messages and children"
          checked={includesLater}
          onChange={setIncludesLater}
        />
      )}
      {problem && <Notice tone="bad">{problem}</Notice>}
      <div className="row">
        <button type="button" onClick={() => dialog.current?.close()}>
          Cancel
        </button>
        <Action
          label="Rewind"
          primary
          danger
          disabled={messages === undefined || preview.data?.expected.outcome !== "rewound"}
          run={rewind}
          done={`Rewound ${step.id}`}
        />
      </div>
    </dialog>
  );
}

function lostCheckpoint({ hasOwn }: Checkpoints, hasTaskFailed: boolean): string {
  if (!hasOwn) return hasTaskFailed ? "" : " A checkpoint that the task saves meanwhile is deleted.";
  const alternative = hasTaskFailed ? ' To keep it, use "Retry from here".' : "";
  return `\n\nThe task's checkpoint is deleted, and the work before it runs again.${alternative}`;
}

function messagesOf({ expected }: RewindPreview): string {
  return expected.messages.map(({ id }) => id).join();
}

function DryRun({ result }: { result: TaskRewindResult }): ReactNode {
  const { outcome, steps, messages, children, mayBeRunning } = result;
  if (outcome !== "rewound") return <Notice tone="warn">{NOT_REWOUND[outcome]}</Notice>;
  return (
    <Facts
      items={[
        ["Steps that repeat", listed(steps.map(stepLabel))],
        ["Not listed", mayBeRunning && "The task is not suspended. A step that is running now repeats too."],
        ["Messages", listed(messages.map(({ name, received }) => `"${name}" (${received ? "received" : "pending"})`))],
        ["Children to cancel", listed(children.map(({ type, id }) => `${type} ${id}`))],
      ]}
    />
  );
}

function listed(items: readonly string[]): string {
  const more = items.length > MAX_LISTED ? ` and ${formatCount(items.length - MAX_LISTED)} more` : "";
  return items.slice(0, MAX_LISTED).join(", ") + more || "none";
}
