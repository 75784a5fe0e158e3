/** Looks for a step of one task. It decodes no result, and so needs neither the codec nor the encryption keys. */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { readKeys } from "../../../../client/kv/multi-read.ts";
import { hex } from "../../../../client/kv/ordered-ids.ts";
import { prefixRange } from "../../../../client/kv/requests.ts";
import type { ByteString, KeyValue } from "../../../../shared/wire/kv.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import { CHUNK_BYTES } from "../../../storage/chunks.ts";
import { archiveChunks, archivedItemAt } from "../../format/steps/step-archive.ts";
import { PATHS, stepsIn } from "../../format/steps/step-format.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { isWithin, type StepSearch } from "./filter.ts";
import { scanRange } from "./record-scan.ts";

/** Each can have 1.3 MB. */
const STEPS_PER_READ = 3;

/** Returns the key of a matching step of an unfinished task. Only the steps with that name are read. */
export async function findOpenStep(
  { store, keys }: TaskTypeContext,
  id: string,
  search: StepSearch,
  ctx: OperationContext,
): Promise<KeyValue | undefined> {
  const root = keys.steps(id);
  const pages = scanRange(store, prefixRange(root + PATHS.steps), { keysOnly: true }, () => ctx.callOptions());
  for await (const { kvs } of pages) {
    const named = kvs.map(({ key }) => key).filter((key) => hasName(key.slice(root.length), search));
    for (const batch of batchesOf(named, STEPS_PER_READ)) {
      for (const kv of (await readKeys(store, batch, ctx)).values()) {
        if (matches(kv.key.slice(root.length), kv.value, search)) return kv;
      }
    }
  }
  return undefined;
}

/** Reads a finished task's archive a chunk at a time, and skips the chunks that lie within other values. */
export async function hasArchivedStep(
  { store, keys }: TaskTypeContext,
  id: string,
  bytes: number,
  search: StepSearch,
  ctx: OperationContext,
): Promise<boolean> {
  if (search.state === "waiting") return false;
  // `rest` is what has been read from `start` on.
  for (let start = 0, rest = ""; start < bytes;) {
    const item = archivedItemAt(rest, 0);
    const isNamed = item !== null && hasName(item.path, search);
    if (item === null || (isNamed && rest.length < item.end && !rest.includes("\n", item.start))) {
      const from = start + rest.length;
      const key = archiveChunks(keys, id, bytes) + hex(Math.floor(from / CHUNK_BYTES), 4);
      const more = (await readKeys(store, [key], ctx)).get(key)?.value.slice(from % CHUNK_BYTES) ?? "";
      if (more === "") return false;
      rest += more;
    } else {
      if (isNamed && matches(item.path, rest.slice(item.start, item.end), search)) return true;
      start += item.end;
      rest = rest.slice(item.end);
    }
  }
  return false;
}

function hasName(path: ByteString, { name }: StepSearch): boolean {
  return path.startsWith(PATHS.steps) && path.split(":").at(-2) === encodeURIComponent(name);
}

/** Like the timeline, it leaves out a step that has no outcome and waits for nothing but a worker. */
function matches(path: ByteString, stored: ByteString, search: StepSearch): boolean {
  const [step] = stepsIn(new Map([[path, stored]]), { skipsDamaged: true });
  if (step === undefined || step.state === "reset" || (step.state === "waiting" && step.failures === 0)) return false;
  return step.state === (search.state ?? step.state) && isWithin(step.finishedAt, search.finished);
}
