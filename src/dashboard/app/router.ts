/** Hash routing: `#/page?name=value`. */
import { useState, useSyncExternalStore } from "react";

type Params = Readonly<Record<string, string | number | undefined>>;

export function href(path: string, params: Params = {}): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) if (value !== undefined) query.set(name, String(value));
  return query.size === 0 ? `#/${path}` : `#/${path}?${query.toString()}`;
}

export function navigate(path: string, params?: Params): void {
  location.hash = href(path, params);
}

function subscribe(changed: () => void): () => void {
  window.addEventListener("hashchange", changed);
  return () => window.removeEventListener("hashchange", changed);
}

function parse(hash: string): { path: string; query: string } {
  const [, path = "", query = ""] = /^#?\/?([^?]*)\??(.*)$/.exec(hash) ?? [];
  return { path, query };
}

export function useHash(): string {
  return useSyncExternalStore(subscribe, () => location.hash);
}

export function useLocation(): ReturnType<typeof parse> {
  return parse(useHash());
}

export function useParams(): Readonly<Record<string, string | undefined>> {
  return Object.fromEntries(new URLSearchParams(useLocation().query));
}

/** Like `useParams`, for an event handler. */
export function currentParams(): Params {
  return Object.fromEntries(new URLSearchParams(parse(location.hash).query));
}

/**
 * State that is kept with the entry of the browser's history, so that Back restores it. Another `name` has its own value.
 * A browser limits how often an entry is replaced, so frequent changes must not be `saved`.
 */
export function useEntryState<T>(name: string, initial: T): readonly [T, (value: T, saved?: boolean) => void] {
  const entry = (): Record<string, T> | null => history.state as Record<string, T> | null;
  const restored = (): { name: string; value: T } => ({ name, value: entry()?.[name] ?? initial });
  const [state, setState] = useState(restored);
  if (state.name !== name) setState(restored());
  const set = (value: T, saved = true): void => {
    if (saved) history.replaceState({ ...entry(), [name]: value }, "");
    setState({ name, value });
  };
  return [state.value, set];
}
