/** Defines the routes that show what a task has published and streamed. */
import { OperationContext } from "../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../client/kv/multi-read.ts";
import { getOp } from "../../client/kv/requests.ts";
import { taskUnknown } from "../../client/work/tasks/format/errors.ts";
import {
  headsIn,
  OUTPUTS,
  type OutputSource,
  type StoredEntry,
} from "../../client/work/tasks/format/steps/output-format.ts";
import { decodeItem, type StepData, valueOf } from "../../client/work/tasks/format/steps/step-format.ts";
import { decodeRecord } from "../../client/work/tasks/format/task/format.ts";
import { readFinishedHistory } from "../../client/work/tasks/store/history.ts";
import { readArchive } from "../../client/work/tasks/store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../client/work/tasks/store/type-context.ts";
import type { TaskReference } from "../../index.ts";
import { required } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { ByteString, RequestOp } from "../../shared/wire/kv.ts";
import { tasksToShow } from "../encryption.ts";
import { type Context, type Query, query } from "../route.ts";
import { type Payload, previewJson } from "./payload.ts";
import { TASK } from "./task-steps.ts";
import { PAGE_SIZE, pageByName, type Rows } from "./work-lists.ts";

export interface StreamRow {
  readonly name: string;
  /** The stream holds the offsets from `dropped + 1` to `last`. */
  readonly dropped: number;
  readonly last: number;
  /** The value of `last` at each rewind. */
  readonly rewoundAt: readonly number[];
}

export interface OutputsView {
  readonly published: Rows<{ readonly name: string; readonly value: Payload | null }>;
  readonly streams: readonly StreamRow[];
}

export interface EntryRow {
  readonly offset: number;
  readonly value: Payload | null;
  readonly source: OutputSource | undefined;
}

/** Returns the archive of a finished task, and otherwise the result of `reads` at the revision of its record. */
async function readOutputs(
  typeContext: TaskTypeContext,
  id: string,
  reads: (root: ByteString) => RequestOp[],
  { call }: Context,
): Promise<StepData> {
  const { store, keys } = typeContext;
  const [key, root] = [keys.record(id), keys.steps(id)];
  using ctx = new OperationContext(store.clock, call);
  const found = await readKeys(store, [getOp(key), ...reads(root)], ctx);
  const kv = found.get(key);
  if (kv === undefined) throw taskUnknown(id);
  const record = decodeRecord(key, kv.value);
  if (record.state === "open")
    return new Map(
      [...found.values()].filter((each) => each !== kv).map((each) => [each.key.slice(root.length), each.value]),
    );
  return (
    (await readArchive(typeContext, id, await readFinishedHistory(typeContext, id, record, ctx), ctx)) ?? new Map()
  );
}

async function preview({ codec }: TaskTypeContext, value: ByteString = ""): Promise<Payload | null> {
  return previewJson(await codec.inspect(valueOf({ value })));
}

/** `after` continues the list of published values. */
export const getTaskOutputs: Query<TaskReference & { after?: string }, OutputsView> = query(
  { ...TASK, after: is.text },
  async ({ type, id, ...page }, context) => {
    const { typeContext } = tasksToShow(context).type(type).handle(id);
    const prefixes = [OUTPUTS.allPublished, OUTPUTS.heads];
    const data = await readOutputs(
      typeContext,
      id,
      (root) => prefixes.map((each) => getPrefixOp(root + each)),
      context,
    );
    const names = [...data.keys()].filter((path) => path.startsWith(OUTPUTS.allPublished)).map(OUTPUTS.nameOf);
    return {
      published: await pageByName(names, page, async (name) => ({
        name,
        value: await preview(typeContext, data.get(OUTPUTS.published(name))),
      })),
      streams: Array.from(headsIn(data), ([name, { dropped, last, rewoundAt = [] }]) => ({
        name,
        dropped,
        last,
        rewoundAt,
      })),
    };
  },
);

/** Returns a page of entries, from the offset `through` backwards. */
export const getTaskStream: Query<TaskReference & { name: string; through: number }, EntryRow[]> = query(
  { ...TASK, name: required(is.text), through: required(is.integer(0)) },
  async ({ type, id, name, through }, context) => {
    const { typeContext } = tasksToShow(context).type(type).handle(id);
    const paths = Array.from({ length: Math.min(through, PAGE_SIZE) }, (_, at) => OUTPUTS.entry(name, through - at));
    const data = await readOutputs(typeContext, id, (root) => paths.map((path) => getOp(root + path)), context);
    const rows: EntryRow[] = [];
    for (const [at, path] of paths.entries()) {
      const stored = data.get(path);
      if (stored === undefined) continue;
      const { value, source } = decodeItem<StoredEntry>(path, stored);
      rows.push({ offset: through - at, value: await preview(typeContext, value), source });
    }
    return rows;
  },
);
