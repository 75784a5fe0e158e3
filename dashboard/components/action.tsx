import { createContext, type ReactNode, use, useEffect, useId, useRef, useState } from "react";
import { messageOf } from "../api.ts";
import { ShowToast } from "./toast.tsx";

export const ReadOnly = createContext(true);

export function useReadOnly(): boolean {
  return use(ReadOnly);
}

interface ActionProps<T> {
  readonly label: string;
  readonly run: () => Promise<T>;
  /** The question shown in the confirmation dialog. If omitted, the action runs immediately. */
  readonly confirm?: ReactNode;
  readonly danger?: boolean;
  readonly primary?: boolean;
  readonly disabled?: boolean;
  readonly done?: string | ((result: T) => string);
}

/** A button that changes something. A read-only dashboard does not show it. */
export function Action<T>(props: ActionProps<T>): ReactNode {
  // The props at the time of the click: polling must not change what the user is confirming.
  const [pending, setPending] = useState<ActionProps<T>>();
  const [busy, setBusy] = useState(false);
  const showToast = use(ShowToast);
  if (useReadOnly()) return null;

  const perform = async ({ run, done, label }: ActionProps<T>): Promise<void> => {
    setBusy(true);
    try {
      const result = await run();
      if (done !== undefined) showToast({ tone: "good", text: typeof done === "string" ? done : done(result) });
    } catch (error) {
      showToast({ tone: "bad", text: `${label}: ${messageOf(error)}` });
    } finally {
      setBusy(false);
    }
  };
  const click = (): void => {
    if (busy) return;
    if (props.confirm === undefined) void perform(props);
    else setPending({ ...props });
  };
  return (
    <>
      <button
        type="button"
        className={props.primary ? "primary" : undefined}
        data-tone={props.danger ? "bad" : undefined}
        disabled={props.disabled}
        aria-disabled={busy || undefined}
        onClick={click}
      >
        {props.label}
      </button>
      {pending && (
        <Confirmation action={pending} onConfirm={() => void perform(pending)} onClose={() => setPending(undefined)} />
      )}
    </>
  );
}

/** A native modal dialog traps focus, closes on Escape, and returns focus to its button. */
function Confirmation<T>({
  action,
  onConfirm,
  onClose,
}: {
  action: ActionProps<T>;
  onConfirm: () => void;
  onClose: () => void;
}): ReactNode {
  const dialog = useRef<HTMLDialogElement>(null);
  const questionId = useId();
  useEffect(() => dialog.current?.showModal(), [action]);
  return (
    <dialog
      ref={dialog}
      aria-label={action.label}
      aria-describedby={questionId}
      onClose={() => dialog.current?.open || onClose()}
    >
      <h2>{action.label}</h2>
      <p id={questionId}>{action.confirm}</p>
      <div className="row">
        <button type="button" onClick={() => dialog.current?.close()}>
          {action.label.startsWith("Cancel") ? "Go back" : "Cancel"}
        </button>
        <button
          type="button"
          className="primary"
          data-tone={action.danger ? "bad" : undefined}
          onClick={() => {
            dialog.current?.close();
            onConfirm();
          }}
        >
          {action.label}
        </button>
      </div>
    </dialog>
  );
}
