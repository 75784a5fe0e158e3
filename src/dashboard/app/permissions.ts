/** Decides whether a page offers its actions. The cluster still checks each of them. */
import { createContext, use } from "react";
import type { SessionInfo } from "../server/protocol.ts";

type Params = Readonly<Record<string, string | undefined>>;

const bytesOf = (text: string): string => String.fromCharCode(...new TextEncoder().encode(text));
const under = (kind: string, name?: string): string => (name === undefined ? `${kind}/` : `${kind}/${name}//`);

/** A key's name counts up to its first escape. */
const beforeEscape = (name: string): string => name.replace(/\\.*/s, "");

/** The prefix of the keys that a page changes. */
const PREFIXES: Readonly<Record<string, (params: Params) => string>> = {
  keys: ({ key, create, prefix }) => beforeEscape(key ?? create ?? prefix ?? ""),
  entities: ({ type }) => under("entity", type),
  tasks: ({ type }) => under("task", type),
  queues: ({ name }) => under("queue", name),
  topics: ({ name }) => under("topic", name),
  schedules: () => "schedule//",
  sagas: ({ kind = "saga", type }) => under(kind, type),
};

export const Session = createContext<SessionInfo | undefined>(undefined);

/** True if the user may write any of the keys that the page changes. */
export function mayWrite({ readOnly, writable }: SessionInfo, path: string, params: Params): boolean {
  if (readOnly || writable === undefined) return !readOnly;
  const prefix = bytesOf(PREFIXES[path]?.(params) ?? "");
  const isOneKey = path === "keys" && params["key"]?.includes("\\") === false;
  return writable.some(
    ({ key, end }) => (key <= prefix && (end === null || end > prefix)) || (!isOneKey && key.startsWith(prefix)),
  );
}

/** For a row or a form that changes the subject of another page. */
export function useMayWrite(path: string, params: Params): boolean {
  const session = use(Session);
  return session !== undefined && mayWrite(session, path, params);
}
