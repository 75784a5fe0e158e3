import { createContext, type ReactNode, useCallback, useEffect, useState } from "react";
import { useHash } from "../router.ts";
import { Notice } from "./content.tsx";

interface Toast {
  readonly tone: "good" | "bad";
  readonly text: string;
}

export const ShowToast = createContext<(toast: Toast | undefined) => void>(() => undefined);

/** Shows the outcome of the last action. An error stays until it is dismissed, the next action starts, or its page is left. */
export function Toasts({ children }: { children: ReactNode }): ReactNode {
  const [toast, setToast] = useState<Toast & { readonly hash: string }>();
  const show = useCallback((next: Toast | undefined) => setToast(next && { ...next, hash: location.hash }), []);
  useHash();
  if (toast?.tone === "bad" && toast.hash !== location.hash) setToast(undefined);
  useEffect(() => {
    const timer = toast?.tone === "good" ? window.setTimeout(() => setToast(undefined), 8_000) : undefined;
    return () => window.clearTimeout(timer);
  }, [toast]);
  return (
    <ShowToast value={show}>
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
