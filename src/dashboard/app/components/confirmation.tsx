/** The dialog that confirms an action. It is outside the page's content, so it stays when its row or button is gone. */
import { createContext, type ReactNode, useEffect, useId, useRef, useState } from "react";
import { discardSecondClick } from "./double-click.ts";

interface Question {
  readonly label: string;
  readonly danger?: boolean | undefined;
  readonly text: ReactNode;
  readonly onConfirm: () => void;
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
  const { label, danger, text, onConfirm } = question;
  const dialog = useRef<HTMLDialogElement>(null);
  const textId = useId();
  useEffect(() => dialog.current?.showModal(), [question]);
  return (
    <dialog ref={dialog} aria-label={label} aria-describedby={textId} onClose={() => dialog.current?.open || onClose()}>
      <h2>{label}</h2>
      <p id={textId}>{text}</p>
      <div className="row">
        <button type="button" onClick={() => dialog.current?.close()}>
          {/cancel/i.test(label) ? "Go back" : "Cancel"}
        </button>
        <button
          type="button"
          className="primary"
          data-tone={danger ? "bad" : undefined}
          onClick={({ nativeEvent }) => {
            discardSecondClick(nativeEvent);
            dialog.current?.close();
            onConfirm();
          }}
        >
          {label}
        </button>
      </div>
    </dialog>
  );
}
