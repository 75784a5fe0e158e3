/** Turns the `publish` and `append` calls of one run of a handler into writes, within the task's limits. */

import { splitNote } from "../../../../client/codec/type-note.ts";
import { murmur53 } from "../../../../client/placement/murmur3.ts";
import { invalidArgument } from "../../../../shared/arguments/check.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { checkKeyLengths } from "../../../storage/key-lengths.ts";
import {
  EMPTY_STREAM,
  headsIn,
  MAX_OUTPUT_BYTES,
  MAX_OUTPUT_NAMES,
  MAX_PUBLISHED_BYTES,
  MAX_STREAM_BYTES,
  MAX_STREAM_ENTRIES,
  OUTPUTS,
  type OutputSource,
  type StreamHead,
  usageOf,
} from "../../format/steps/output-format.ts";
import { encodeItem, type StepWrites, stepName } from "../../format/steps/step-format.ts";
import { encodeJson } from "../../format/task/record.ts";
import type { StepRunnerParts } from "../run-parts.ts";

export type { OutputSource };

export type OutputKind = "publish" | "append";

export interface PreparedOutput {
  checksum(): number;
  /**
   * Assigns the offset, so pass the writes to the log before the next call.
   * @throws QuorateError `INVALID_ARGUMENT` if the task would exceed a limit
   */
  writes(source: OutputSource | null): StepWrites;
}

export class Outputs {
  readonly #parts: StepRunnerParts;
  /** These include the writes in flight. Null until first used. */
  #heads: Map<string, StreamHead> | null = null;
  #published: Map<ByteString, ByteString> | null = null;

  constructor(parts: StepRunnerParts) {
    this.#parts = parts;
  }

  /**
   * Encodes the value.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  prepare(kind: OutputKind, name: string, value: unknown): PreparedOutput {
    const call = `task.${kind}`;
    stepName(name, call, "name");
    const { codec } = this.#parts.typeContext;
    const stored = codec.storeInput(value, call, "value");
    const encoded = stored === undefined ? "" : encodeJson(stored);
    if (encoded.length > MAX_OUTPUT_BYTES) {
      throw invalidArgument(
        `${call}: the value for ${JSON.stringify(name)} has ${encoded.length} bytes, limit is ${MAX_OUTPUT_BYTES}; store the data separately and ${kind} a reference`,
      );
    }
    return {
      // Each encryption of a value differs. The note is left out, because stored checksums do not include it.
      checksum: () =>
        murmur53(splitNote(codec.cipher.writer && encoded ? encodeJson(codec.decrypt(stored, name)) : encoded)[0], 0),
      writes: (source) => (kind === "publish" ? this.#publish(name, encoded) : this.#append(name, encoded, source)),
    };
  }

  /** See `checkKeyLengths`. */
  checkKeys(kind: OutputKind, name: string): Promise<void> | undefined {
    const { typeContext, delivery } = this.#parts;
    const parts = { id: delivery.value.id, [kind === "publish" ? "value name" : "stream name"]: name };
    return checkKeyLengths(typeContext.store, typeContext.layout.prefix, [parts], {});
  }

  #publish(name: string, value: ByteString): StepWrites {
    this.#published ??= new Map([...this.#parts.log.data].filter(([each]) => each.startsWith(OUTPUTS.allPublished)));
    const path = OUTPUTS.published(name);
    if (value === "") {
      this.#published.delete(path);
      return new Map([[path, null]]);
    }
    const count = this.#published.size + (this.#published.has(path) ? 0 : 1);
    let bytes = value.length;
    for (const [other, { length }] of this.#published) if (other !== path) bytes += length;
    if (count > MAX_OUTPUT_NAMES || bytes > MAX_PUBLISHED_BYTES) {
      throw invalidArgument(
        `task.publish: with ${JSON.stringify(name)} the task would have ${count} published values of ${bytes} ` +
          `bytes, limits are ${MAX_OUTPUT_NAMES} and ${MAX_PUBLISHED_BYTES}; publish undefined to delete a value`,
      );
    }
    this.#published.set(path, value);
    return new Map([[path, value]]);
  }

  #append(name: string, value: ByteString, source: OutputSource | null): StepWrites {
    const heads = (this.#heads ??= headsIn(this.#parts.log.data));
    if (!heads.has(name) && heads.size >= MAX_OUTPUT_NAMES) {
      throw invalidArgument(
        `task.append: with ${JSON.stringify(name)} the task would have ${heads.size + 1} streams, limit is ${MAX_OUTPUT_NAMES}; append to an existing stream`,
      );
    }
    const { entries, bytes, appended } = usageOf(heads);
    const before = heads.get(name) ?? EMPTY_STREAM;
    const path = OUTPUTS.entry(name, before.last + 1);
    const entry = encodeItem({ order: appended, source: source ?? undefined, value });
    const size = path.length + entry.length;
    if (entries >= MAX_STREAM_ENTRIES || bytes + size > MAX_STREAM_BYTES) {
      throw invalidArgument(
        `task.append: the task's streams would have ${entries + 1} entries of ${bytes + size} bytes, ` +
          `limits are ${MAX_STREAM_ENTRIES} and ${MAX_STREAM_BYTES}; ` +
          "call task.continueWith() earlier, which drops the oldest entries",
      );
    }
    const head = { ...before, last: before.last + 1, bytes: before.bytes + size };
    heads.set(name, head);
    return new Map([
      [path, entry],
      [OUTPUTS.head(name), encodeJson(head)],
    ]);
  }
}
