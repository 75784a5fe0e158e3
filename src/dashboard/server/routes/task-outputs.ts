/** Defines the routes that show what a task has published and streamed. */

import type { TaskReference } from "../../../index.ts";
import { required } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { readOutputs, readStreamBackwards, type StreamEntry, type StreamRow } from "../../../work/operations.ts";
import { type Query, query } from "../route.ts";
import { type Payload, previewJson } from "./payload.ts";
import { TASK } from "./task-steps.ts";
import { PAGE_SIZE, pageByName, type Rows } from "./work-lists.ts";

export type { StreamRow };

export interface OutputsView {
  readonly published: Rows<{ readonly name: string; readonly value: Payload | null }>;
  readonly streams: readonly StreamRow[];
}

export interface EntryRow extends Omit<StreamEntry, "value"> {
  readonly value: Payload | null;
}

/** `after` continues the list of published values. */
export const getTaskOutputs: Query<TaskReference & { after?: string }, OutputsView> = query(
  { ...TASK, after: is.text },
  async ({ type, id, ...page }, context) => {
    const { publishedNames, published, streams } = await readOutputs({ type, id }, context);
    const load = async (name: string): Promise<OutputsView["published"]["rows"][number]> => ({
      name,
      value: previewJson(await published(name)),
    });
    return { published: await pageByName(publishedNames, page, load), streams };
  },
);

/** Returns a page of entries, from the offset `through` backwards. */
export const getTaskStream: Query<TaskReference & { name: string; through: number }, EntryRow[]> = query(
  { ...TASK, name: required(is.text), through: required(is.integer(0)) },
  async ({ type, id, name, through }, context) => {
    const entries = await readStreamBackwards({ type, id }, { name, through, limit: PAGE_SIZE }, context);
    return entries.map((entry) => ({ ...entry, value: previewJson(entry.value) }));
  },
);
