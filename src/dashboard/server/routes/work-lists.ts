/** Searches and paginates lists of queues, topics, consumer groups, task types and schedules. */
import type { Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";

export const PAGE_SIZE = 25;

export interface NameFilter {
  /** A substring of the name to search for, ignoring case. */
  readonly search?: string;
  /** The `next` of the previous page. */
  readonly after?: string;
}

export const NAME_FILTER: Spec<NameFilter> = { search: is.text, after: is.text };

export interface Rows<Row> {
  readonly rows: readonly Row[];
  readonly next: string | null;
}

/** Calls `load` only for the names on the requested page. */
export async function pageByName<Row>(
  names: Iterable<string>,
  { search = "", after = "" }: NameFilter,
  load: (name: string) => Row | Promise<Row>,
): Promise<Rows<Row>> {
  const matches = [...names].filter((name) => name > after && name.toLowerCase().includes(search.toLowerCase())).sort();
  const page = matches.slice(0, PAGE_SIZE);
  const rows = await Promise.all(page.map(async (name) => await load(name)));
  return { rows, next: matches.length > PAGE_SIZE ? (page.at(-1) ?? null) : null };
}

export type { WorkerStatus } from "../../../work/operations.ts";
