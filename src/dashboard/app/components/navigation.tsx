/** Paging, tabs and search within a page. */
import { type ReactNode, useEffect, useState } from "react";
import { formatBounded } from "../format.ts";
import { useEntryState } from "../router.ts";

export interface Paging<Cursor = string> {
  readonly cursor: Cursor | undefined;
  /** The cursors of the pages visited after the first. */
  readonly trail: readonly Cursor[];
  readonly setTrail: (trail: readonly Cursor[]) => void;
  /** Moves the start of the current page. */
  readonly skipTo: (cursor: Cursor) => void;
}

/**
 * Tracks the current page of a paged list, and returns to it after Back. It starts at the first page when `list` changes,
 * which must also differ between the lists of one page.
 */
export function usePager<Cursor = string>(list = ""): Paging<Cursor> {
  const [state, setState] = useEntryState<{ first?: Cursor; trail: readonly Cursor[] }>(`pages ${list}`, { trail: [] });
  const { first, trail } = state;
  const setTrail = (next: readonly Cursor[]): void => setState({ ...state, trail: next });
  const skipTo = (cursor: Cursor): void =>
    setState(trail.length === 0 ? { ...state, first: cursor } : { ...state, trail: trail.with(-1, cursor) }, false);
  return { cursor: trail.at(-1) ?? first, trail, setTrail, skipTo };
}

export function Pager<Cursor>({
  pager: { trail, setTrail },
  next = null,
}: {
  pager: Paging<Cursor>;
  next: Cursor | null | undefined;
}): ReactNode {
  if (trail.length === 0 && next === null) return null;
  return (
    <div className="pager row">
      <span className="muted">Page {trail.length + 1}</span>
      <button type="button" disabled={trail.length === 0} onClick={() => setTrail(trail.slice(0, -1))}>
        Previous
      </button>
      <button type="button" disabled={next === null} onClick={() => next !== null && setTrail([...trail, next])}>
        Next
      </button>
    </div>
  );
}

interface Tab {
  readonly label: string;
  readonly href: string;
  readonly current: boolean;
  readonly count?: number | undefined;
  readonly isLowerBound?: boolean | undefined;
}

export function Tabs({ label, tabs }: { label: string; tabs: readonly Tab[] }): ReactNode {
  return (
    <div className="tabs" role="group" aria-label={label}>
      {tabs.map((tab) => (
        <a key={tab.label} href={tab.href} aria-current={tab.current || undefined}>
          {tab.label}{" "}
          {tab.count !== undefined && (
            <span className="badge" data-tone="neutral">
              {formatBounded(tab.count, tab.isLowerBound)}
            </span>
          )}
        </a>
      ))}
    </div>
  );
}

export function Search({
  label,
  value = "",
  hasShortcut = true,
  onSearch,
}: {
  label: string;
  value: string | undefined;
  hasShortcut?: boolean;
  onSearch: (text: string) => void;
}): ReactNode {
  const [text, setText] = useState(value);
  useEffect(() => setText(value), [value]);
  return (
    <form
      role="search"
      onSubmit={(event) => {
        event.preventDefault();
        onSearch(text);
      }}
    >
      <input
        type="search"
        aria-label={label}
        aria-keyshortcuts={hasShortcut ? "/" : undefined}
        placeholder={label}
        spellCheck={false}
        value={text}
        onChange={(event) => setText(event.target.value)}
      />
    </form>
  );
}
