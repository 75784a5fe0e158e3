/** Decides whether a page offers its actions. The cluster still checks each of them. */
import type { SessionInfo } from "../server/protocol.ts";

type Params = Readonly<Record<string, string | undefined>>;

const bytesOf = (text: string): string => String.fromCharCode(...new TextEncoder().encode(text));
const under = (kind: string, name?: string): string => (name === undefined ? `${kind}/` : `${kind}/${name}//`);

/** The prefix of the keys that a page changes. A key's name counts up to its first escape. */
const PREFIXES: Readonly<Record<string, (params: Params) => string>> = {
  keys: ({ key, prefix }) => (key ?? prefix ?? "").replace(/\\.*/s, ""),
  entities: ({ type }) => under("entity", type),
  tasks: ({ type }) => under("task", type),
  queues: ({ name }) => under("queue", name),
  topics: ({ name }) => under("topic", name),
  sagas: ({ kind = "saga", type }) => under(kind, type),
};

/** True if the user may write any of the keys that the page changes. */
export function mayWrite({ readOnly, writable }: SessionInfo, path: string, params: Params): boolean {
  if (readOnly || writable === undefined) return !readOnly;
  const prefix = bytesOf(PREFIXES[path]?.(params) ?? "");
  return writable.some(({ key, end }) => key.startsWith(prefix) || (key < prefix && (end === null || end > prefix)));
}
