/** Keeps what was typed into a form while another page is shown. It stays in memory, because it can be a secret. */
import { useState } from "react";

const drafts = new Map<string, unknown>();

/** Like `useState`. Call `discard` once the draft is stored. */
export function useDraft<T>(name: string, initial: () => T): readonly [T, (draft: T) => void, discard: () => void] {
  const [draft, setDraft] = useState(() => (drafts.get(name) as T | undefined) ?? initial());
  const set = (next: T): void => {
    drafts.set(name, next);
    setDraft(next);
  };
  return [draft, set, () => drafts.delete(name)];
}
