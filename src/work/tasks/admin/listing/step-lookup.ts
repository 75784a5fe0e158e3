/** Reads one step with its whole result. Of an unfinished task, it reads no step of another name. */

import { hasCode, type OperationContext } from "../../../../client/context/operation-context.ts";
import { malformed } from "../../../../client/kv/errors.ts";
import { prefixEnd, rangeRequest } from "../../../../client/kv/requests.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import { resultNotStored } from "../../../../shared/arguments/result.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { ReadRange } from "../../../storage/chunks.ts";
import { withAdvice } from "../../format/advice.ts";
import { taskUnknown } from "../../format/errors.ts";
import { MAX_SHOWN_BYTES } from "../../format/steps/step-archive.ts";
import {
  chunkedBytesOf,
  PATHS,
  type StepData,
  stepsIn,
  valueOf,
  wholeValueOf,
} from "../../format/steps/step-format.ts";
import { decodeRecord } from "../../format/task/format.ts";
import type { TaskRecord } from "../../format/task/record.ts";
import { readFinishedHistory } from "../../store/history.ts";
import { readArchive, readerFor, readResultChunks, readRuns } from "../../store/steps/read-steps.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import { isSelected, type Selector, type StepSelector, selectorOf } from "../repair/step-selector.ts";
import { isInTimeline, summaryOf, type TaskStep } from "./timeline.ts";

const KINDS = ["step", "sleep", "receive", "call"] as const;
/** Two matches show that a name is ambiguous. Larger pages get past the steps that a retry has discarded. */
const FIRST_PAGE = 2;
const MAX_PAGE = 256;

/**
 * Implements `TaskHandle.step`.
 * @param decoding `inspect` returns the stored form of a result that cannot be decoded
 */
export async function lookUpStep(
  typeContext: TaskTypeContext,
  id: string,
  given: StepSelector,
  ctx: OperationContext,
  decoding: "read" | "inspect" = "read",
): Promise<TaskStep | undefined> {
  const selector = selectorOf(given);
  const { state, data } = await readSnapshot(typeContext, id, selector, ctx);
  const [step, other] = matchesIn(data, selector);
  if (step === undefined) return undefined;
  const name = JSON.stringify(step.name);
  if (other !== undefined) {
    const example = `{ name: ${name}, kind: "${step.kind}", occurrence: ${step.occurrence} }`;
    const problem = `the task ${id} has several steps named ${name}: select one, as in`;
    throw withAdvice(invalidArgument(`task.step: ${problem} ${example}`), (say) => `${problem} ${say.selector(step)}`);
  }
  const summary = summaryOf(typeContext, step, state === "open");
  if (step.state !== "done") return summary;
  const description = `the result of the step ${name} of task ${id}`;
  const dropped = state === "open" || state === "failed" ? 0 : (step.omittedBytes ?? chunkedBytesOf(step.value));
  if (dropped > 0) {
    const problem = `had ${dropped} bytes, and a ${state} task keeps at most ${MAX_SHOWN_BYTES} for each step`;
    throw resultNotStored(description, { problem });
  }
  if (step.value === "") return summary;
  const [{ codec }, stored, type] = [typeContext, valueOf({ value: wholeValueOf(step, data) }), step.child?.type];
  const result = await (decoding === "read" ? codec.read(stored, description, type) : codec.inspect(stored, type));
  return { ...summary, result };
}

function matchesIn(data: StepData, selector: Selector): ReturnType<typeof stepsIn> {
  const named = [...data].filter(([path]) => path.includes(`:${encodeURIComponent(selector.name)}:`));
  return stepsIn(new Map(named)).filter((step) => isInTimeline(step) && isSelected(step, selector));
}

async function readSnapshot(
  typeContext: TaskTypeContext,
  id: string,
  selector: Selector,
  ctx: OperationContext,
): Promise<{ readonly state: TaskRecord["state"]; readonly data: StepData }> {
  const { store, keys } = typeContext;
  const read = readerFor(typeContext, ctx);
  for (;;) {
    const { kvs, header } = await ctx.race(store.range(rangeRequest(keys.record(id)), ctx.callOptions()));
    const [kv] = kvs;
    if (kv === undefined) throw taskUnknown(id);
    const record = decodeRecord(kv.key, kv.value);
    if (record.state === "open") {
      const readThen: ReadRange = (request) => read({ ...request, revision: header.revision });
      try {
        return { state: "open", data: await readMatches(readThen, keys.steps(id), selector) };
      } catch (error) {
        if (hasCode(error, "COMPACTED", "FUTURE_REVISION")) continue;
        throw error;
      }
    }
    const data = await readArchive(typeContext, id, await readFinishedHistory(typeContext, id, record, ctx), ctx);
    // A retry or a removal deletes the archive.
    const [current] = await read(rangeRequest(kv.key, { keysOnly: true }));
    if (current?.modRevision !== kv.modRevision) continue;
    if (data === null) throw malformed(`the archive of the task ${id}, which lacks a chunk,`);
    return { state: record.state, data };
  }
}

/** Returns the only match with its chunks, or else at least two matches if there are any. */
async function readMatches(read: ReadRange, root: ByteString, selector: Selector): Promise<StepData> {
  const { name, kind, occurrence } = selector;
  const data: StepData = new Map();
  const readUnder = async (prefix: ByteString): Promise<void> => {
    let from = prefix + (occurrence ?? "");
    const rangeEnd = occurrence === undefined ? prefixEnd(prefix) : "";
    for (let limit = FIRST_PAGE; ; limit = Math.min(2 * limit, MAX_PAGE)) {
      const kvs = await read(rangeRequest(from, { rangeEnd, limit, maxCount: 0 }));
      for (const { key, value } of kvs) {
        const path = key.slice(root.length);
        if (matchesIn(new Map([[path, value]]), selector).length > 0) data.set(path, value);
      }
      if (kvs.length < limit || data.size > 1) return;
      from = `${kvs.at(-1)?.key}\0`;
    }
  };
  for (const run of await readRuns(read, root)) {
    const kinds = kind === undefined ? KINDS : [kind];
    await Promise.all(kinds.map((each) => readUnder(root + PATHS.stepsNamed(run, name, each))));
  }
  if (data.size === 1) await readResultChunks(read, root, data);
  return data;
}
