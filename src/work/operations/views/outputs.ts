/** Reads what a task has published and streamed. */

import { OperationContext } from "../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../client/kv/multi-read.ts";
import { getOp } from "../../../client/kv/requests.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import { taskUnknown } from "../../tasks/format/errors.ts";
import { headsIn, OUTPUTS, type OutputSource, type StoredEntry } from "../../tasks/format/steps/output-format.ts";
import { decodeItem, type StepData, valueOf } from "../../tasks/format/steps/step-format.ts";
import { decodeRecord } from "../../tasks/format/task/format.ts";
import type { TaskReference } from "../../tasks/format/task/record.ts";
import { readFinishedHistory } from "../../tasks/store/history.ts";
import { readArchive } from "../../tasks/store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../tasks/store/type-context.ts";
import { tasksToShow } from "../encryption.ts";
import type { Operator } from "../operator.ts";

export interface StreamRow {
  readonly name: string;
  /** The stream holds the offsets from `dropped + 1` to `last`. */
  readonly dropped: number;
  readonly last: number;
  /** The value of `last` at each rewind. */
  readonly rewoundAt: readonly number[];
}

export interface Outputs {
  readonly publishedNames: readonly string[];
  /** Decodes one of the values. */
  readonly published: (name: string) => Promise<unknown>;
  readonly streams: readonly StreamRow[];
}

export interface StreamEntry {
  readonly offset: number;
  readonly value: unknown;
  readonly source: OutputSource | undefined;
}

export async function readOutputs({ type, id }: TaskReference, operator: Operator): Promise<Outputs> {
  const { typeContext } = tasksToShow(operator).type(type).handle(id);
  const prefixes = [OUTPUTS.allPublished, OUTPUTS.heads];
  const data = await readStepData(
    typeContext,
    id,
    (root) => prefixes.map((each) => getPrefixOp(root + each)),
    operator,
  );
  return {
    publishedNames: [...data.keys()].filter((path) => path.startsWith(OUTPUTS.allPublished)).map(OUTPUTS.nameOf),
    published: (name) => decoded(typeContext, data.get(OUTPUTS.published(name))),
    streams: Array.from(headsIn(data), ([name, { dropped, last, rewoundAt = [] }]) => ({
      name,
      dropped,
      last,
      rewoundAt,
    })),
  };
}

/** Returns the entries that the stream still holds, among the `limit` offsets that end at `through`. The newest is first. */
export async function readStreamBackwards(
  { type, id }: TaskReference,
  { name, through, limit }: { readonly name: string; readonly through: number; readonly limit: number },
  operator: Operator,
): Promise<StreamEntry[]> {
  const { typeContext } = tasksToShow(operator).type(type).handle(id);
  const paths = Array.from({ length: Math.min(through, limit) }, (_, at) => OUTPUTS.entry(name, through - at));
  const data = await readStepData(typeContext, id, (root) => paths.map((path) => getOp(root + path)), operator);
  const entries: StreamEntry[] = [];
  for (const [at, path] of paths.entries()) {
    const stored = data.get(path);
    if (stored === undefined) continue;
    const { value, source } = decodeItem<StoredEntry>(path, stored);
    entries.push({ offset: through - at, value: await decoded(typeContext, value), source });
  }
  return entries;
}

/** Returns the archive of a finished task, and otherwise the result of `reads` at the revision of its record. */
async function readStepData(
  typeContext: TaskTypeContext,
  id: string,
  reads: (root: ByteString) => RequestOp[],
  { call }: Operator,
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

async function decoded({ codec }: TaskTypeContext, value: ByteString = ""): Promise<unknown> {
  return await codec.inspect(valueOf({ value }));
}
