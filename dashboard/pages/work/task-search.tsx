/** The search for tasks by key and submission time. The URL holds Unix milliseconds, so a link works in any time zone. */
import type { ReactNode } from "react";
import { navigate, useParams } from "../../components/index.ts";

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
