import { createContext, type MouseEvent, type ReactNode, use, useState } from "react";
import { describeFailure, messageOf } from "../api.ts";
import { Ask, type Choice } from "./confirmation.tsx";
import { discardSecondClick } from "./double-click.ts";
import { ShowToast } from "./toast.tsx";

export const ReadOnly = createContext(true);

export function useReadOnly(): boolean {
  return use(ReadOnly);
}

/** One change, and what the user is told about it. */
export interface Change<T> {
  /** The question shown in the confirmation dialog. If omitted, the change is made immediately. */
  readonly confirm?: ReactNode;
  /** Requests the rest of the question, such as what else the change affects. */
  readonly consequences?: (() => Promise<string>) | undefined;
  /** What the dialog also asks. `run` gets the value of the selected option. */
  readonly choice?: Choice | undefined;
  readonly run: (chosen?: string) => Promise<T>;
  readonly done?: string | ((result: T) => string);
}

interface ButtonProps {
  readonly label: string;
  readonly danger?: boolean;
  readonly primary?: boolean;
  /** Makes it the primary button of its `FormCard`, which Enter activates. */
  readonly submits?: boolean;
  readonly disabled?: boolean;
  readonly whyDisabled?: string;
}

/** `prepare` is for a question that needs a request first, such as a count. If it rejects, nothing is changed. */
type ActionProps<T> = ButtonProps & (Change<T> | { readonly prepare: () => Promise<Change<T>> });

/** A button that changes something. A read-only dashboard does not show it. */
export function Action<T>(props: ActionProps<T>): ReactNode {
  const [busy, setBusy] = useState(false);
  const [showToast, ask] = [use(ShowToast), use(Ask)];
  if (useReadOnly()) return null;

  const perform = async ({ run, done, label }: ButtonProps & Change<T>, chosen?: string): Promise<void> => {
    showToast(undefined);
    setBusy(true);
    try {
      const result = await run(chosen);
      if (done !== undefined) showToast({ tone: "good", text: typeof done === "string" ? done : done(result) });
    } catch (error) {
      showToast({ tone: "bad", text: `${label}: ${describeFailure(error)}` });
    } finally {
      setBusy(false);
    }
  };
  const start = async (): Promise<void> => {
    setBusy(true);
    try {
      // The props at the time of the click: polling must not change what the user is confirming.
      const action = "prepare" in props ? { ...props, ...(await props.prepare()) } : { ...props };
      if (action.confirm === undefined) await perform(action);
      else
        ask({
          label: action.label,
          danger: action.danger,
          text: (
            <>
              {action.confirm}
              {await action.consequences?.()}
            </>
          ),
          choice: action.choice,
          onConfirm: (chosen) => void perform(action, chosen),
        });
    } catch (error) {
      showToast({ tone: "bad", text: `${props.label}: ${messageOf(error)}` });
    } finally {
      setBusy(false);
    }
  };
  const click = ({ nativeEvent, currentTarget }: MouseEvent<HTMLButtonElement>): void => {
    // The browser reports an invalid field, such as half a date, whose value would be empty.
    if (busy || (props.submits && !currentTarget.form?.checkValidity())) return;
    discardSecondClick(nativeEvent);
    void start();
  };
  return (
    <button
      type={props.submits ? "submit" : "button"}
      className={props.primary || props.submits ? "primary" : undefined}
      data-tone={props.danger ? "bad" : undefined}
      disabled={props.disabled}
      title={props.disabled ? props.whyDisabled : undefined}
      aria-disabled={busy || undefined}
      onClick={click}
    >
      {props.label}
    </button>
  );
}
