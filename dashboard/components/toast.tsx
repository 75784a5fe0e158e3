import { createContext, type ReactNode, useEffect, useState } from "react";
import { Notice } from "./content.tsx";

interface Toast {
  readonly tone: "good" | "bad";
  readonly text: string;
}

export const ShowToast = createContext<(toast: Toast | undefined) => void>(() => undefined);

/** Shows the outcome of the last action. An error stays until it is dismissed, the next action starts, or the user leaves the page. */
export function Toasts({ children }: { children: ReactNode }): ReactNode {
  const [toast, setToast] = useState<Toast>();
  useEffect(() => {
    const timer = toast?.tone === "good" ? window.setTimeout(() => setToast(undefined), 8_000) : undefined;
    return () => window.clearTimeout(timer);
  }, [toast]);
  useEffect(() => {
    const dismissError = (): void => setToast((last) => (last?.tone === "bad" ? undefined : last));
    window.addEventListener("hashchange", dismissError);
    return () => window.removeEventListener("hashchange", dismissError);
  }, []);
  return (
    <ShowToast value={setToast}>
      {children}
      <div className="toast" aria-live="polite">
        {toast && (
          <Notice tone={toast.tone}>
            <span>{toast.text}</span>
            <button type="button" onClick={() => setToast(undefined)}>
              Dismiss
            </button>
          </Notice>
        )}
      </div>
    </ShowToast>
  );
}
