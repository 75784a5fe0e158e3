/**
 * Decides where a step's output is stored, and presents it to its readers.
 *
 *     fits in the record ──▶ `output`
 *     within the limits ───▶ `chunks`, and in `output` the fields that fit
 *     otherwise ───────────▶ `notStored`, and in `output` the fields that fit; reading another field throws
 */

import {
  MAX_RESULT_BYTES,
  type StoredResult,
  shorten,
  storedPart,
  withResult,
} from "../../client/codec/partial-result.ts";
import { hasNote, noteText, type Reading, splitNote } from "../../client/codec/type-note.ts";
import type { CallOptions, Store } from "../../client/connection/store.ts";
import { hasCode, OperationContext } from "../../client/context/operation-context.ts";
import { decodeJson } from "../../client/kv/codec.ts";
import { hex } from "../../client/kv/ordered-ids.ts";
import { registryOf } from "../../shared/arguments/classes.ts";
import { type NotStored, tooLarge } from "../../shared/arguments/result.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { RequestOp } from "../../shared/wire/kv.ts";
import { chunkWrites, type ReadRange, readChunks } from "./output-chunks.ts";
import { encodeRecord, type SagaKeySet, type SagaRecord, type StepRecord, type StoredOutput } from "./record.ts";

/** Maximum size of a record as JSON. etcd limits the whole request to 1.5 MiB. */
export const MAX_RECORD_BYTES = 900_000;
/** The limit of all chunks of a saga, which its owner holds in memory. */
const MAX_CHUNKED_BYTES = 64 * 1_024 * 1_024;
/**
 * An output up to this size is stored in the record even if that is full. With the maximum of 100 steps, such outputs
 * still fit in one request.
 */
const SMALL_OUTPUT_BYTES = 1_024;

/** The outputs of one saga. Keeps those that it has written to chunks or read from them. */
export class SagaOutputs {
  readonly #store: Store;
  readonly #keySet: SagaKeySet;
  /** By the name of the chunks. */
  readonly #loaded = new Map<string, StoredResult>();

  constructor(store: Store, keySet: SagaKeySet) {
    this.#store = store;
    this.#keySet = keySet;
  }

  /**
   * Returns what to record for a step's output, after writing its chunks if it needs any.
   * @param record the record with the whole output in it
   * @param write applies one write, on condition that the stored record is unchanged
   */
  async store(
    record: SagaRecord,
    step: string,
    write: (success: readonly RequestOp[]) => Promise<void>,
    maxRecordBytes: number = MAX_RECORD_BYTES,
  ): Promise<StoredOutput> {
    const { output, types, notStored } = record.steps[step] ?? {};
    const whole = { value: output, types, notStored };
    const excessBytes = encodeRecord(record).length - maxRecordBytes;
    if (excessBytes <= 0) return storedOutput(whole);
    const json = byteStringOfText(JSON.stringify(output)) + noteText(types ?? []);
    const bytes = json.length;
    if (bytes <= SMALL_OUTPUT_BYTES) return storedOutput(whole);
    const fit = (why: NotStored): StoredResult =>
      shorten(whole, Math.max(bytes - excessBytes, SMALL_OUTPUT_BYTES), why, registryOf(this.#store));
    if (bytes > MAX_RESULT_BYTES) return storedOutput(fit(tooLarge(bytes, MAX_RESULT_BYTES)));
    const total = Object.values(record.steps).reduce((sum, { chunks }) => sum + (chunks?.bytes ?? 0), bytes);
    if (total > MAX_CHUNKED_BYTES) {
      return storedOutput(fit(sized(bytes, `the saga's outputs would have ${total}, limit is ${MAX_CHUNKED_BYTES}`)));
    }
    const { random } = this.#store;
    const chunks = { name: `${step}/${hex(random.uint32(), 8)}${hex(random.uint32(), 8)}`, bytes };
    const shortened = fit(sized(bytes, `this user may not write ${this.#keySet.chunks}`));
    try {
      for (const success of chunkWrites(this.#keySet, chunks, json)) await write(success);
    } catch (error) {
      if (!hasCode(error, "PERMISSION_DENIED")) throw error;
      return storedOutput(shortened);
    }
    this.#loaded.set(chunks.name, whole);
    return { ...storedOutput({ ...shortened, notStored }), chunks };
  }

  /** Reads the record's chunks. An output whose chunks are gone or forbidden is presented as not stored. */
  async load({ steps }: SagaRecord, read: ReadRange): Promise<this> {
    for (const { output, types, notStored, chunks } of Object.values(steps)) {
      if (chunks === undefined || this.#loaded.has(chunks.name)) continue;
      let why = `its chunks under ${this.#keySet.chunks} have expired or were deleted`;
      const json = await readChunks(read, this.#keySet, chunks).catch((error: unknown) => {
        if (!hasCode(error, "PERMISSION_DENIED")) throw error;
        why = `this user may not read ${this.#keySet.chunks}`;
        return null;
      });
      this.#loaded.set(
        chunks.name,
        json === null
          ? { value: output, types, notStored: sized(chunks.bytes, why) }
          : {
              value: decodeJson(this.#keySet.chunks, json),
              types: hasNote(json) ? splitNote(json)[1] : undefined,
              notStored,
            },
      );
    }
    return this;
  }

  /** Like `load`, for a caller that does not own the saga. */
  async loadFor(record: SagaRecord, call: CallOptions): Promise<this> {
    using ctx = new OperationContext(this.#store.clock, call);
    return await this.load(record, async (range) => (await ctx.race(this.#store.range(range, ctx.callOptions()))).kvs);
  }

  /**
   * Returns the outputs of the completed steps by name, omitting steps that returned undefined.
   * @param isLenient gives the JSON of an instance whose class this client lacks
   * @throws QuorateError `CLASS_NOT_REGISTERED`, `INVALID_VALUE`
   */
  byStep({ steps }: SagaRecord, isLenient?: true): Readonly<Record<string, unknown>> {
    const outputs = {};
    for (const [name, step] of Object.entries(steps)) {
      if (step.run === "done" && step.output !== undefined)
        withResult(outputs, name, this.#of(step), this.#reading(name, isLenient));
    }
    return outputs;
  }

  /** Returns the records of the steps as `status()` reports them. */
  steps({ steps }: SagaRecord): Readonly<Record<string, StepRecord>> {
    return this.#mapSteps(steps, (step, result, name) => withResult(step, "output", result, this.#reading(name, true)));
  }

  /** Like `steps`, but leaves out what would throw, and outputs whose chunks were not loaded. */
  printableSteps({ steps }: SagaRecord): Readonly<Record<string, StepRecord>> {
    return this.#mapSteps(steps, ({ output: _, ...step }, result) => {
      const output = storedPart(result);
      return output === undefined ? step : { ...step, output };
    });
  }

  #reading(step: string, isLenient: true | undefined): Reading {
    return { classes: registryOf(this.#store), description: `the output of step ${step}`, isLenient };
  }

  #mapSteps(
    steps: SagaRecord["steps"],
    withOutput: (step: StepRecord, result: StoredResult, name: string) => StepRecord,
  ): Readonly<Record<string, StepRecord>> {
    const entries = Object.entries(steps).map(([name, stored]) => {
      const { notStored, chunks, types, ...step } = stored;
      if (notStored === undefined && chunks === undefined && types === undefined) return [name, step];
      const result = this.#of(stored);
      const missing = result.notStored === undefined ? {} : { missing: describeMissing(result) };
      return [name, withOutput({ ...step, ...missing }, result, name)];
    });
    return Object.fromEntries(entries) as Record<string, StepRecord>;
  }

  #of({ output, types, notStored, chunks }: StoredOutput): StoredResult {
    if (chunks === undefined) return { value: output, types, notStored };
    const why = sized(chunks.bytes, 'is too large for this view: run "quorate saga show -w json"');
    return this.#loaded.get(chunks.name) ?? { value: output, types, notStored: why };
  }
}

export function storedOutput({ value, types, notStored }: StoredResult): StoredOutput {
  return {
    ...(value === undefined ? {} : { output: value }),
    ...(types && { types }),
    ...(notStored === undefined ? {} : { notStored }),
  };
}

/** Copies `target` with the output of `step` as its `output`, without reading an output that would throw. */
export function withOutputOf<Target extends { readonly outputs: unknown }>(
  target: Target,
  step: string,
): Target & { readonly output: unknown } {
  const none = { value: null, enumerable: true, configurable: true, writable: true };
  const output = Object.getOwnPropertyDescriptor(target.outputs, step) ?? none;
  return Object.defineProperties({}, { ...Object.getOwnPropertyDescriptors(target), output }) as never;
}

function sized(bytes: number, why: string): NotStored {
  return { problem: `has ${bytes} bytes as JSON, and ${why}` };
}

function describeMissing({ value, notStored }: StoredResult): string {
  const part = value === null ? "all of it" : (notStored?.fields?.join(", ") ?? "its largest fields");
  return `the output ${notStored?.problem} (missing: ${part})`;
}
