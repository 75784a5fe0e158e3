/** The search for tasks by key, labels, time and step. The URL holds Unix milliseconds, so a link works in any time zone. */
import { type ReactNode, useEffect, useState } from "react";
import type { FilterFields } from "../../../server/routes/task-filter.ts";
import type { TaskRows } from "../../../server/routes/tasks.ts";
import type { Loose } from "../../api.ts";
import { currentParams, navigate, type Paging, useParams } from "../../components/index.ts";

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

type SearchFields = Loose<Omit<FilterFields, "state" | "stage" | "prefix">>;

const TIMES = ["from", "before", "finishedFrom", "finishedBefore", "stepFrom", "stepBefore"] as const;
const STEP_STATES = ["waiting", "done", "failed", "timedOut"] as const;

function searchIn(text: (name: string) => string | undefined, parse: (text: string) => string | number): SearchFields {
  return {
    key: text("key") || undefined,
    labels: text("labels") || undefined,
    step: text("step") || undefined,
    stepState: STEP_STATES.find((state) => state === text("stepState")),
    ...Object.fromEntries(TIMES.map((name) => [name, timeOf(parse(text(name) ?? ""))])),
  };
}

export function useTaskSearch(): SearchFields {
  const params = useParams();
  return searchIn((name) => params[name], Number);
}

export function hasFields(search: SearchFields): boolean {
  return Object.values(search).some((value) => value !== undefined);
}

function timeOf(value: string | number): number | undefined {
  return new Date(value).getTime() || undefined;
}

function localTime(ms: number | undefined): string {
  if (ms === undefined) return "";
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toJSON()?.slice(0, 16) ?? "";
}

const FORM_ID = "task-search";

function apply(form: FormData): SearchFields & { readonly prefix: string | undefined } {
  const text = (name: string): string => (form.get(name) as string | null) ?? "";
  const typed = { prefix: text("prefix") || undefined, ...searchIn(text, String) };
  navigate("tasks", { ...currentParams(), ...typed });
  return typed;
}

/**
 * Shows the list for what the search fields hold, and returns that. An action on all matches begins with it, so that it
 * never ignores a field that was filled in and not submitted.
 */
export function applyTypedSearch(): ReturnType<typeof apply> {
  const form = document.forms.namedItem(FORM_ID) as HTMLFormElement;
  if (!form.reportValidity()) throw new Error("a field of the filter is incomplete: complete or clear it");
  return apply(new FormData(form));
}

/** A field of `TaskSearch` that is placed outside it. */
export function PrefixField(): ReactNode {
  const { prefix } = useParams();
  const [text, setText] = useState(prefix ?? "");
  useEffect(() => setText(prefix ?? ""), [prefix]);
  return (
    <input
      type="search"
      form={FORM_ID}
      name="prefix"
      aria-label="Search by ID prefix"
      aria-keyshortcuts="/"
      placeholder="Search by ID prefix"
      spellCheck={false}
      value={text}
      onChange={({ target }) => setText(target.value)}
    />
  );
}

export function TaskSearch(): ReactNode {
  const fields = useTaskSearch();
  const { key, labels, step, from: _from, before: _before, ...further } = fields;
  const [wantsMore, setWantsMore] = useState(false);
  const showsMore = wantsMore || hasFields(further);
  const time = (label: string, name: (typeof TIMES)[number]): ReactNode => (
    <label>
      {label}
      <input name={name} type="datetime-local" defaultValue={localTime(fields[name])} />
    </label>
  );
  return (
    <form
      key={JSON.stringify(fields)}
      id={FORM_ID}
      className="row table-note task-search"
      onSubmit={(event) => {
        event.preventDefault();
        apply(new FormData(event.currentTarget));
      }}
    >
      <label>
        Key
        <input name="key" spellCheck={false} defaultValue={key} />
      </label>
      <label>
        Labels
        <input name="labels" placeholder="name=value" spellCheck={false} defaultValue={labels} />
      </label>
      {time("Submitted from", "from")}
      {time("Submitted before", "before")}
      <label>
        Step
        <input name="step" spellCheck={false} defaultValue={step} />
      </label>
      {showsMore && (
        <>
          <label>
            Step state
            <select name="stepState" defaultValue={fields.stepState}>
              <option value="">any</option>
              {STEP_STATES.map((state) => (
                <option key={state} value={state}>
                  {state === "timedOut" ? "timed out" : state}
                </option>
              ))}
            </select>
          </label>
          {time("Step finished from", "stepFrom")}
          {time("Step finished before", "stepBefore")}
          {time("Task finished from", "finishedFrom")}
          {time("Task finished before", "finishedBefore")}
        </>
      )}
      <button type="submit">Filter</button>
      {!showsMore && (
        <button type="button" onClick={() => setWantsMore(true)}>
          More fields
        </button>
      )}
      {hasFields(fields) && (
        <button type="button" onClick={() => apply(new FormData())}>
          Clear
        </button>
      )}
    </form>
  );
}
