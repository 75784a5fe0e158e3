/** Reads the large results of a task's steps and children, as far as its limits allow. */

import { getOp, rangeAt } from "../../../../client/kv/requests.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { Claim } from "../../../queue/store/claim.ts";
import { batchesOf } from "../../../storage/bulk.ts";
import {
  type ChildOutcome,
  chunkedBytesOf,
  chunkPathsOf,
  decodeItem,
  encodeItem,
  hasLargeResult,
  headIn,
  MAX_CHUNKED_BYTES,
  MAX_STEP_BYTES,
  PATHS,
  type Step,
  type StepData,
  valueBytesOf,
} from "../../format/steps/step-format.ts";
import { libraryError } from "../../format/task/task-error.ts";

const RESULTS_PER_READ = 8;

/**
 * Adds to `found` the results that its outcomes and steps refer to. An outcome whose result cannot be added becomes a failure.
 * @param known what was read earlier
 */
export async function readLargeResults(
  claim: Claim,
  root: ByteString,
  found: StepData,
  known: StepData,
): Promise<void> {
  const pending: string[] = [];
  for (const [path, stored] of found) {
    const isChunked = path.startsWith(PATHS.steps) && headIn(stored) !== null;
    if (isChunked) await readChunksInto(found, claim, root, decodeItem<Step>(path, stored));
    if (hasLargeResult(path, stored) && !known.has(PATHS.largeResult(PATHS.childOf(path)))) {
      pending.push(PATHS.childOf(path));
    }
  }
  if (pending.length === 0) return;
  let { bytes, chunkedBytes } = resultBytesIn(new Map([...known, ...found]));
  while (pending.length > 0) {
    const ids = pending.splice(0, RESULTS_PER_READ);
    const reads = ids.map((id) => getOp(root + PATHS.largeResult(id)));
    const responses = bytes < MAX_STEP_BYTES ? await claim.readAll(reads) : null;
    for (const [at, id] of ids.entries()) {
      const kv = responses === null ? undefined : rangeAt(responses, at).kvs[0];
      const inChunks = chunkedBytesOf(kv?.value ?? "");
      const [used, limit] = inChunks > 0 ? [chunkedBytes, MAX_CHUNKED_BYTES] : [bytes, MAX_STEP_BYTES];
      if (used >= limit) {
        const problem = `does not fit: its parent's results have ${used} bytes, limit is ${limit}`;
        fail(found, id, "INVALID_ARGUMENT", `${problem}; store the data separately and return a reference`);
      } else if (
        kv === undefined ||
        !(await readChunksInto(found, claim, root, { child: { type: "", id }, value: kv.value }))
      ) {
        fail(found, id, "MALFORMED", "was deleted from its parent's keys; retry() the parent");
      } else {
        found.set(PATHS.largeResult(id), kv.value);
        bytes += kv.value.length;
        chunkedBytes += inChunks;
      }
    }
  }
}

/** Returns false if a chunk is missing. */
async function readChunksInto(
  found: StepData,
  claim: Claim,
  root: ByteString,
  call: Pick<Step, "child" | "value">,
): Promise<boolean> {
  for (const paths of batchesOf(chunkPathsOf(call), RESULTS_PER_READ)) {
    const responses = await claim.readAll(paths.map((path) => getOp(root + path)));
    for (const [at, path] of paths.entries()) {
      const [kv] = rangeAt(responses, at).kvs;
      if (kv === undefined) return false;
      found.set(path, kv.value);
    }
  }
  return true;
}

function resultBytesIn(data: StepData): { readonly bytes: number; readonly chunkedBytes: number } {
  let [bytes, chunkedBytes] = [0, 0];
  for (const [path, stored] of data) {
    if (path.startsWith(PATHS.steps)) bytes += valueBytesOf(stored);
    if (!path.startsWith(PATHS.largeResults)) continue;
    if (path.includes("/", PATHS.largeResults.length)) chunkedBytes += stored.length;
    else bytes += stored.length;
  }
  return { bytes, chunkedBytes };
}

function fail(found: StepData, id: string, code: string, problem: string): void {
  const path = PATHS.outcome(id);
  const error = libraryError({ name: "QuorateError", code, message: `the result of the task ${id} ${problem}` });
  found.set(path, encodeItem({ ...decodeItem<ChildOutcome>(path, found.get(path) ?? ""), error }));
}
