/** A task's pending messages, and the form that sends one. */
import { type ReactNode, useEffect, useId, useRef, useState } from "react";
import type { TaskView } from "../../../src/dashboard/routes/task-details.ts";
import type { TaskReference } from "../../../src/index.ts";
import { Action, Card, formatCount, Notice, post, Table, Time, useReadOnly } from "../../components/index.ts";
import { isFinished } from "./task-state.tsx";

interface Draft {
  /** Undefined while it follows the task's wait. It is fixed on the first edit, so that polling cannot change it. */
  readonly name?: string;
  readonly value: string;
  readonly messageId: string;
  /** An ID that the user has typed is never replaced. */
  readonly hasOwnId?: true;
  readonly isSent?: boolean;
}

/** `crypto.randomUUID` is missing on plain HTTP. */
export function newId(): string {
  return Array.from(crypto.getRandomValues(new Uint32Array(3)), (part) => part.toString(36)).join("");
}

/** Is shown if the task waits for a message, if the user has asked for it, or while it has a draft. */
export function MessageForm({
  task,
  view: { state, waitingFor = [], steps },
  requests,
}: {
  task: TaskReference;
  view: TaskView;
  /** How often the user has asked for the form. */
  requests: number;
}): ReactNode {
  const [draft, setDraft] = useState<Draft>(() => ({ value: "", messageId: newId() }));
  const namesId = useId();
  const nameInput = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (requests > 0) nameInput.current?.focus();
  }, [requests]);
  // A task that is running, or waits for a worker, lists its receives only in the timeline.
  const waits = [...waitingFor, ...steps.filter((step) => step.state === "waiting")];
  const names = [...new Set(waits.filter(({ kind }) => kind === "receive").map((wait) => wait.name))];
  const isOpen = !isFinished(state);
  const isShown = draft.name === undefined ? isOpen && (requests > 0 || names.length > 0) : isOpen || !draft.isSent;
  if (useReadOnly() || !isShown) return null;

  const { name = names[0] ?? "", value, messageId, hasOwnId, isSent } = draft;
  // The ID outlasts a send, so that a second click or a repetition after an error delivers nothing twice.
  const edit = (changes: Partial<Draft>): void =>
    setDraft({ ...draft, name, messageId: hasOwnId ? messageId : newId(), isSent: false, ...changes });
  const send = async () => {
    setDraft({ ...draft, name });
    const result = await post("sendTaskMessage", { ...task, name, value, messageId });
    setDraft((latest) => (latest.messageId === messageId ? { ...latest, isSent: true } : latest));
    return result;
  };
  return (
    <Card title="Send a message" padded>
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
            onChange={(event) => edit({ name: event.target.value })}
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
          primary
          disabled={!isOpen || name === "" || messageId === ""}
          run={send}
          done={({ duplicate, warning }) =>
            duplicate
              ? `Message ${messageId} was already sent`
              : `Sent ${name}${warning === null ? "" : `, but ${warning}`}`
          }
        />
        {isSent && (
          <>
            <button type="button" onClick={() => setDraft({ value: "", messageId: newId() })}>
              New message
            </button>
            <span className="muted">This message was sent.</span>
          </>
        )}
      </div>
    </Card>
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
          { header: "Sent", numeric: true, cell: ({ sentAt }) => <Time ms={sentAt} /> },
        ]}
      />
    </Card>
  );
}
