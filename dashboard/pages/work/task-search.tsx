/** The search for tasks by key and submission time. The URL holds Unix milliseconds, so a link works in any time zone. */
import { type ReactNode, useEffect } from "react";
import type { TaskRows } from "../../../src/dashboard/routes/tasks.ts";
import { navigate, type Paging, useParams } from "../../components/index.ts";

/** Limits the load of a long search on the store. */
const SEARCH_PAUSE_MS = 100;

/** Continues a search until it has a match. Pages without one are left out of the trail. */
export function useContinuedSearch(page: TaskRows | undefined, pager: Paging): void {
  const skipTo = page?.tasks.length === 0 ? page.cursor : null;
  useEffect(() => {
    if (skipTo === null) return undefined;
    const timer = window.setTimeout(() => pager.skipTo(skipTo), SEARCH_PAUSE_MS);
    return () => window.clearTimeout(timer);
  }, [skipTo, pager]);
}

export function useTaskSearch(): { key: string | undefined; from: number | undefined; before: number | undefined } {
  const { key, from, before } = useParams();
  return { key: key || undefined, from: timeOf(Number(from)), before: timeOf(Number(before)) };
}

function timeOf(value: string | number): number | undefined {
  return new Date(value).getTime() || undefined;
}

function localTime(ms: number | undefined): string {
  if (ms === undefined) return "";
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toJSON()?.slice(0, 16) ?? "";
}

export function TaskSearch(): ReactNode {
  const params = useParams();
  const { key, from, before } = useTaskSearch();
  const search = (form: FormData): void => {
    const text = (name: string): string => (form.get(name) as string | null) ?? "";
    navigate("tasks", {
      ...params,
      key: text("key") || undefined,
      from: timeOf(text("from")),
      before: timeOf(text("before")),
    });
  };
  return (
    <form
      key={JSON.stringify([key, from, before])}
      className="row table-note task-search"
      onSubmit={(event) => {
        event.preventDefault();
        search(new FormData(event.currentTarget));
      }}
    >
      <label>
        Key
        <input name="key" spellCheck={false} defaultValue={key} />
      </label>
      <label>
        Submitted from
        <input name="from" type="datetime-local" defaultValue={localTime(from)} />
      </label>
      <label>
        Submitted before
        <input name="before" type="datetime-local" defaultValue={localTime(before)} />
      </label>
      <button type="submit">Filter</button>
      {(key ?? from ?? before) !== undefined && (
        <button type="button" onClick={() => search(new FormData())}>
          Clear
        </button>
      )}
    </form>
  );
}
