/** The dialog that confirms an action. It is outside the page's content, so it stays when its row or button is gone. */
import { createContext, type ReactNode, useEffect, useId, useRef, useState } from "react";
import { discardSecondClick } from "./double-click.ts";

/** Without `initial`, the user must select an option before confirming. */
export interface Choice {
  readonly legend: string;
  readonly options: readonly { readonly value: string; readonly label: string; readonly note: string }[];
  readonly initial?: string;
}

interface Question {
  readonly label: string;
  readonly danger?: boolean | undefined;
  readonly text: ReactNode;
  readonly choice?: Choice | undefined;
  readonly onConfirm: (chosen: string | undefined) => void;
}

export const Ask = createContext<(question: Question) => void>(() => undefined);

export function Confirmations({ children }: { children: ReactNode }): ReactNode {
  const [question, setQuestion] = useState<Question>();
  useEffect(() => {
    // Only the browser's own buttons can leave the page of a modal dialog.
    const close = (): void => setQuestion(undefined);
    window.addEventListener("hashchange", close);
    return () => window.removeEventListener("hashchange", close);
  }, []);
  return (
    <Ask value={setQuestion}>
      {children}
      {question && <Confirmation question={question} onClose={() => setQuestion(undefined)} />}
    </Ask>
  );
}

/** A native modal dialog traps focus, closes on Escape, and returns focus to its button. */
function Confirmation({ question, onClose }: { question: Question; onClose: () => void }): ReactNode {
  const { label, danger, text, choice, onConfirm } = question;
  const [chosen, setChosen] = useState(choice?.initial);
  const dialog = useRef<HTMLDialogElement>(null);
  const textId = useId();
  useEffect(() => dialog.current?.showModal(), [question]);
  return (
    <dialog ref={dialog} aria-label={label} aria-describedby={textId} onClose={() => dialog.current?.open || onClose()}>
      <h2>{label}</h2>
      <p id={textId}>{text}</p>
      {choice && (
        <fieldset>
          <legend>{choice.legend}</legend>
          {choice.options.map(({ value, label: name, note }) => (
            <label key={value}>
              <input type="radio" name="choice" checked={chosen === value} onChange={() => setChosen(value)} />
              <span>
                {name} <small className="muted">{note}</small>
              </span>
            </label>
          ))}
        </fieldset>
      )}
      <div className="row">
        <button type="button" onClick={() => dialog.current?.close()}>
          {/cancel/i.test(label) ? "Go back" : "Cancel"}
        </button>
        <button
          type="button"
          className="primary"
          data-tone={danger ? "bad" : undefined}
          disabled={choice !== undefined && chosen === undefined}
          onClick={({ nativeEvent }) => {
            discardSecondClick(nativeEvent);
            dialog.current?.close();
            onConfirm(chosen);
          }}
        >
          {label}
        </button>
      </div>
    </dialog>
  );
}
