/** Keeps what was typed into a form while another page is shown. It stays in memory, because it can be a secret. */
import { useState } from "react";
import { askBeforeLeaving } from "./leaving.ts";

const drafts = new Map<string, unknown>();

export function draftOf<T>(name: string): T | undefined {
  return drafts.get(name) as T | undefined;
}

type SetDraft<T> = (next: T | ((latest: T) => T)) => void;

/**
 * Like `useState`. Call `discard` once the draft is stored or abandoned.
 * @param isUnsaved whether the browser must ask before it loses the draft
 */
export function useDraft<T extends object>(
  name: string,
  initial: () => T,
  isUnsaved: (draft: T) => boolean,
): readonly [T, SetDraft<T>, discard: () => void] {
  const [draft, setDraft] = useState(() => draftOf<T>(name) ?? initial());
  const set: SetDraft<T> = (next) => {
    const value = typeof next === "function" ? next(draftOf<T>(name) ?? draft) : next;
    drafts.set(name, value);
    askBeforeLeaving(name, isUnsaved(value));
    setDraft(value);
  };
  const discard = (): void => {
    drafts.delete(name);
    askBeforeLeaving(name, false);
    setDraft(initial());
  };
  return [draft, set, discard];
}
