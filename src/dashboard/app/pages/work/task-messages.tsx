/** A task's pending messages, and the form that sends one. */
import { type ReactNode, useEffect, useId, useRef } from "react";
import type { PendingMessage, TaskReference } from "../../../../index.ts";
import type { TaskView } from "../../../server/routes/task-details.ts";
import {
  Action,
  type ApiError,
  Card,
  type Column,
  DiscardDraft,
  FormCard,
  formatCount,
  Notice,
  post,
  quoted,
  Table,
  Time,
  useDraft,
  useReadOnly,
} from "../../components/index.ts";
import { Reason } from "./parts.tsx";
import { isFinished } from "./task-state.tsx";
import { useWriteRefusal } from "./write-refusal.ts";

interface Draft {
  /** Undefined while it follows the task's wait. It is fixed on the first edit, so that polling cannot change it. */
  readonly name?: string;
  readonly hasOwnName?: true;
  readonly value: string;
  readonly messageId: string;
  /** An ID that the user has typed is replaced only with the whole draft. */
  readonly hasOwnId?: true;
  /** "tried": a request has failed, and may have delivered the message. */
  readonly progress?: "tried" | "sent" | undefined;
  /** The waits that the last message was sent for. */
  readonly answered?: string;
  /** The waits when the draft was begun. */
  readonly begunFor?: TaskView["receives"];
}

const blankDraft = (): Draft => ({ value: "", messageId: newId() });
const isUnsent = ({ value, progress }: Draft): boolean => value !== "" && progress !== "sent";

/** `identity` differs for each new wait, even if it has the same name. */
function receivesOf({ waitingFor = [], receives }: TaskView): { names: string[]; identity: string } {
  // A task that is running, or waits for a worker, lists its receives only in the timeline.
  const waits = [...waitingFor.filter(({ kind }) => kind === "receive"), ...receives];
  const names = [...new Set(waits.map(({ name }) => name))];
  const starts = receives.map(({ occurrence, startedAt }) => [occurrence, startedAt]);
  return { names, identity: JSON.stringify([names.toSorted(), starts]) };
}

/** `crypto.randomUUID` is missing on plain HTTP. */
export function newId(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(3)), (part) => part.toString(36)).join("");
}

/** Is shown if the task waits for a message, if the user has asked for it, or while it has a draft. */
export function MessageForm({
  task,
  view,
  requests,
}: {
  task: TaskReference;
  view: TaskView;
  /** How often the user has asked for the form. */
  requests: number;
}): ReactNode {
  const [draft, setDraft, discard] = useDraft(JSON.stringify(["message", task.type, task.id]), blankDraft, isUnsent);
  const refusal = useWriteRefusal(task.type);
  const namesId = useId();
  const nameInput = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (requests > 0) nameInput.current?.focus();
  }, [requests]);
  const { state } = view;
  const { names, identity } = receivesOf(view);
  const isSent = draft.progress === "sent";
  if (draft.answered !== undefined && draft.answered !== identity && names.length > 0) {
    // What was typed after the last message is meant for the new wait.
    const { answered: _answered, begunFor: _begunFor, ...next } = draft;
    setDraft(
      isSent ? blankDraft() : { ...next, name: (draft.hasOwnName || draft.progress ? draft.name : names[0]) ?? "" },
    );
  }
  const isOpen = !isFinished(state);
  const isShown = draft.name === undefined ? isOpen && (requests > 0 || names.length > 0) : isOpen || !isSent;
  if (useReadOnly() || !isShown) return null;

  const { name = names[0] ?? "", value, messageId, hasOwnId, hasOwnName, progress, begunFor = view.receives } = draft;
  const [first, wait] = [begunFor, view.receives].map((waits) => waits.find((each) => each.name === name));
  const isUnexpected = name !== "" && names.length > 0 && !names.includes(name) && progress === undefined;
  const mismatch = `The task waits for ${names.map(quoted).join(" or ")}, not for ${quoted(name)}.`;
  const hasNewWait = first !== undefined && first.startedAt !== wait?.startedAt && progress === undefined;
  const newWait = hasNewWait && `The task's wait for ${quoted(name)} has ended since you began this message.`;
  const doubt = isUnexpected && (!hasOwnName || name !== name.trim()) ? mismatch : newWait;
  // The ID outlasts a send, so that a second click or a repetition after an error delivers nothing twice.
  const edit = (changes: Partial<Draft>): void =>
    setDraft({ ...draft, name, begunFor, messageId: hasOwnId ? messageId : newId(), progress: undefined, ...changes });
  const send = async () => {
    const update = (changes: Partial<Draft>): void =>
      setDraft((latest) => (latest.messageId === messageId ? { ...latest, ...changes } : latest));
    update({ name, begunFor });
    const shown = { asOf: view.asOf, wait: wait && { occurrence: wait.occurrence, startedAt: wait.startedAt } };
    const result = await post("sendTaskMessage", { ...task, ...shown, name, value, messageId }).catch(
      (error: ApiError) => {
        if (error.isOutcomeUnknown) update({ progress: progress ?? "tried" });
        throw error;
      },
    );
    if (result.duplicate && progress === undefined)
      throw new Error(
        `the task already has a message with the ID "${messageId}", so this one was not sent: change the ID`,
      );
    update({ progress: "sent" });
    setDraft((latest) => ({ ...latest, answered: identity }));
    return result;
  };
  return (
    <FormCard title="Send a message">
      {refusal && <Notice tone="warn">{refusal}</Notice>}
      {isUnexpected && <Notice tone="warn">{mismatch} The message stays pending until the task asks for it.</Notice>}
      {!isOpen && <Notice tone="warn">The task is {state}, so it can receive no message.</Notice>}
      <div className="columns">
        <label>
          Name
          <input
            className="mono"
            ref={nameInput}
            list={namesId}
            spellCheck={false}
            value={name}
            onChange={(event) => edit({ name: event.target.value, hasOwnName: true })}
          />
        </label>
        <label>
          Message ID (the task gets each ID once)
          <input
            className="mono"
            spellCheck={false}
            value={messageId}
            onChange={(event) => edit({ messageId: event.target.value, hasOwnId: true })}
          />
        </label>
      </div>
      <datalist id={namesId}>
        {names.map((each) => (
          <option key={each} value={each} />
        ))}
      </datalist>
      <label>
        Value (JSON, optional)
        <textarea rows={3} spellCheck={false} value={value} onChange={(event) => edit({ value: event.target.value })} />
      </label>
      <div className="row">
        <Action
          label="Send"
          submits
          confirm={doubt ? `${doubt} Send it anyway?` : undefined}
          disabled={!isOpen || name === "" || messageId === "" || refusal !== undefined}
          run={send}
          done={({ duplicate, warning }) =>
            duplicate
              ? `Message ${messageId} was already sent`
              : `Sent ${name}${warning === null ? "" : `, but ${warning}`}`
          }
        />
        {draft.name !== undefined && !isSent && <DiscardDraft onClick={discard} />}
        {isSent && (
          <>
            <button type="button" onClick={() => setDraft(blankDraft())}>
              New message
            </button>
            <span className="muted">This message was sent.</span>
          </>
        )}
      </div>
    </FormCard>
  );
}

const REJECTION: Column<PendingMessage> = {
  header: "Rejected because",
  wide: true,
  cell: ({ rejection }) => <Reason text={rejection} bad={rejection !== undefined} />,
};

/** Explains why a task still waits for a message that was sent. */
export function RejectionNotice({ view }: { view: TaskView }): ReactNode {
  const { names } = receivesOf(view);
  const message = view.pendingMessages.findLast(({ name, rejection }) => rejection && names.includes(name));
  if (message === undefined) return null;
  const { name, rejection } = message;
  return (
    <Notice tone="warn">
      <strong>Message rejected.</strong> The worker's schema has rejected a message {quoted(name)}. Send a valid value
      with a new ID.
      <Reason text={rejection} />
    </Notice>
  );
}

export function PendingMessages({ view: { pendingMessages, pendingCount } }: { view: TaskView }): ReactNode {
  return (
    <Card title="Pending messages">
      <p className="table-note muted">
        Sent, but not received by the handler.
        {pendingCount > pendingMessages.length &&
          ` These are the oldest ${pendingMessages.length} of ${formatCount(pendingCount)}.`}
      </p>
      <Table
        label="Pending messages"
        rows={pendingMessages}
        rowKey={({ id }) => id}
        columns={[
          { header: "Name", cell: ({ name }) => name },
          { header: "Message ID", cell: ({ id }) => <span className="mono message-id">{id}</span> },
          ...(pendingMessages.some(({ rejection }) => rejection !== undefined) ? [REJECTION] : []),
          { header: "Sent", numeric: true, cell: ({ sentAt }) => <Time ms={sentAt} /> },
        ]}
      />
    </Card>
  );
}
