/** The form that submits a task. */
import { type ChangeEvent, type ReactNode } from "react";
import {
  Action,
  type Change,
  DiscardDraft,
  FormCard,
  href,
  Notice,
  navigate,
  Page,
  post,
  quoted,
  useDraft,
  useReadOnly,
} from "../../components/index.ts";
import { unknownNameNote } from "./parts.tsx";
import { newId } from "./task-messages.tsx";
import { useWriteRefusal } from "./write-refusal.ts";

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
  const [draft, setDraft, discard] = useDraft(
    `task ${given}`,
    () => ({ type: given, id: newId(), key: "", delay: "", input: "" }),
    ({ key, input }) => key !== "" || input !== "",
  );
  const readOnly = useReadOnly();
  const { type, id, key, delay, input } = draft;
  const refusal = useWriteRefusal(type);
  const field = (name: keyof typeof draft) => ({
    className: "mono",
    spellCheck: false,
    value: draft[name],
    onChange: (event: ChangeEvent<{ value: string }>) => setDraft({ ...draft, [name]: event.target.value }),
  });
  const submit = async (): Promise<Change<{ duplicate: boolean; warning: string | null }>> => {
    const delayMs = Math.round(Number(delay) * 1_000);
    if (!Number.isFinite(delayMs) || delayMs < 0) throw new Error(`the delay is "${delay}": give seconds, 0 or more`);
    const padded = [id, key].filter((name) => name !== name.trim());
    const doubts = [
      await unknownNameNote("task", type),
      ...padded.map((name) => `${quoted(name)} begins or ends with a space. `),
    ].join("");
    return {
      confirm: doubts === "" ? undefined : `${doubts}Submit the task anyway?`,
      run: async () => {
        const result = await post("submitTask", { type, id, input, key: key || undefined, delayMs });
        discard();
        navigate("tasks", { type, id });
        return result;
      },
      done: ({ duplicate, warning }) =>
        duplicate
          ? `Task ${id} was already submitted with this input. No other task was created, and its due time was not changed.`
          : `Submitted ${id}${warning === null ? "" : `, but ${warning}`}`,
    };
  };
  return (
    <Page title="Submit a task" crumbs={[{ label: "Tasks", href: href("tasks") }]}>
      {readOnly ? (
        <Notice>You may not submit tasks here.</Notice>
      ) : (
        <FormCard title="New task">
          {refusal && <Notice tone="warn">{refusal}</Notice>}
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
              submits
              disabled={type === "" || id === "" || refusal !== undefined}
              prepare={submit}
            />
            <DiscardDraft onClick={discard} />
          </div>
        </FormCard>
      )}
    </Page>
  );
}
