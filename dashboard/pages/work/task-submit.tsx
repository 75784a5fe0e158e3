/** The form that submits a task. */
import { type ChangeEvent, type ReactNode, useState } from "react";
import { Action, Card, href, Notice, navigate, Page, post, useReadOnly } from "../../components/index.ts";
import { newId } from "./task-messages.tsx";

export function SubmitButton({ type }: { type?: string }): ReactNode {
  if (useReadOnly()) return null;
  return (
    <button type="button" onClick={() => navigate("tasks", { type, view: "submit" })}>
      Submit a task
    </button>
  );
}

export function SubmitPage({ type: given = "" }: { type: string | undefined }): ReactNode {
  // The ID is chosen here, so that a repetition after an error submits nothing twice.
  const [draft, setDraft] = useState(() => ({ type: given, id: newId(), key: "", delay: "", input: "" }));
  const readOnly = useReadOnly();
  const { type, id, key, delay, input } = draft;
  const field = (name: keyof typeof draft) => ({
    className: "mono",
    spellCheck: false,
    value: draft[name],
    onChange: (event: ChangeEvent<{ value: string }>) => setDraft({ ...draft, [name]: event.target.value }),
  });
  const submit = async (): Promise<string | null> => {
    const delayMs = Math.round(Number(delay) * 1_000);
    if (!Number.isFinite(delayMs) || delayMs < 0) throw new Error(`the delay is "${delay}": give seconds, 0 or more`);
    const { duplicate, warning } = await post("submitTask", { type, id, input, key: key || undefined, delayMs });
    if (duplicate) throw new Error(`task "${id}" already exists and was not changed; use another ID for a new task`);
    navigate("tasks", { type, id });
    return warning;
  };
  return (
    <Page title="Submit a task" crumbs={[{ label: "Tasks", href: href("tasks") }]}>
      {readOnly ? (
        <Notice>This dashboard is read-only.</Notice>
      ) : (
        <Card title="New task" padded>
          <div className="columns">
            <label>
              Type
              <input {...field("type")} />
            </label>
            <label>
              Task ID
              <input {...field("id")} />
            </label>
            <label>
              Key for per-key limits (optional)
              <input {...field("key")} />
            </label>
            <label>
              Delay in seconds (optional)
              <input inputMode="decimal" {...field("delay")} />
            </label>
          </div>
          <label>
            Input (JSON, optional)
            <textarea rows={8} {...field("input")} />
          </label>
          <div className="row">
            <Action
              label="Submit"
              primary
              disabled={type === "" || id === ""}
              run={submit}
              done={(warning) => `Submitted ${id}${warning === null ? "" : `, but ${warning}`}`}
            />
            <span className="muted">If the type has a schema, the worker checks the input.</span>
          </div>
        </Card>
      )}
    </Page>
  );
}
