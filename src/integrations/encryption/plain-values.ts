/**
 * Finds the values of one task type, queue or topic that a codec without `allowPlaintext` would refuse. Plain text has no
 * header, so this must know the layouts. A key that it does not know is reported as unreadable, and never skipped.
 */

import { decodeJson } from "../../client/kv/codec.ts";
import { malformed } from "../../client/kv/errors.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString, KeyValue } from "../../shared/wire/kv.ts";
import { isCiphertext } from "../../work/encryption/message-encryption.ts";
import { fingerprintsIn } from "../../work/encryption/secrets/headers.ts";
import type { AddCursor } from "../../work/tasks/format/steps/added-items.ts";
import { isRequest } from "../../work/tasks/format/steps/request-format.ts";
import { decodePage, JOURNAL } from "../../work/tasks/format/steps/rewind-format.ts";
import { unpackArchive } from "../../work/tasks/format/steps/step-archive.ts";
import {
  decodeItem,
  idempotencyKey,
  OWN_RESULTS,
  PATHS,
  type Step,
} from "../../work/tasks/format/steps/step-format.ts";
import { decodeHistory, decodeRecord, parseCheckpoint } from "../../work/tasks/format/task/format.ts";
import { decodeCopy, sourceType } from "../../work/tasks/format/task/outcome-copy.ts";
import type { History, Job } from "../../work/tasks/format/task/record.ts";
import { recipientTypeOf, type SendingInput, submittingTypeOf } from "../../work/tasks/format/task/sending-task.ts";
import { ciphertextOf } from "../../work/tasks/store/value-envelope.ts";
import { decodeRecord as decodeMessage } from "../../work/topics/record.ts";

export interface ValueCounts {
  plain: number;
  encrypted: number;
  /** The encrypted values that are outcomes of another type's tasks. */
  copied: number;
  unreadable: number;
}

/** Paths are relative to `<kind>/<name>//`. */
const LAYOUTS = {
  task: {
    messages: /^[mkdxjvl]\//,
    metadata:
      /^(?:t$|activity$|archive\/[^/]+\/late$|(?:[acefgioqsuw]|debounce|ended|ended-checked|groups|members|results-used|secrets|started|unique|worker)\/)/,
  },
  queue: { messages: /^[mkdx]\//, metadata: /^(?:t$|(?:[acfgiosuw]|debounce|secrets|worker)\/)/ },
  topic: { messages: /^(?:l|g\/[^/]+\/[xj])\//, metadata: /^(?:t$|format$|(?:[gkopwyz]|format|secrets)\/)/ },
} as const;
const CHUNK = /^(?:[by]|(?:[rh]|archive|steps\/[^/]+\/z)\/[^/]+)\/[^/]+\/(?=(?:g[\da-f]+[-.])?[\da-f]{4}$)/;
/** Paths are relative to `steps/<id>/`. */
const STEP_METADATA = /^(?:(?:[kow]|id|log)\/|(?:in\/totals|in\/failing|received|first-start)$)/;

export class PlainValues {
  readonly location: string;
  readonly #kind: keyof typeof LAYOUTS;
  readonly #isSending: boolean;
  readonly #isRelay: boolean;
  readonly #counts: ValueCounts;
  readonly #countsOf: (location: string) => ValueCounts;
  #chunks: { readonly path: ByteString; value: ByteString; hasEnded?: boolean } | undefined;
  /** The task whose steps are being read. */
  #task = "";
  /** By ID. A child's result is decoded with the codec of the child's type, so it counts there. */
  readonly #children = new Map<string, { type?: string; plain: number; encrypted: number }>();

  constructor(location: string, countsOf: (location: string) => ValueCounts) {
    this.location = location;
    this.#kind = location.split("/", 1)[0] as keyof typeof LAYOUTS;
    this.#isSending = this.#kind === "task" && recipientTypeOf(location) !== undefined;
    this.#isRelay = location.endsWith(submittingTypeOf(""));
    this.#counts = countsOf(location);
    this.#countsOf = countsOf;
  }

  /** Call it in key order, and then call `end`. */
  add(path: ByteString, value: ByteString): void {
    const parent = CHUNK.exec(path)?.[0];
    if (parent !== this.#chunks?.path) this.#endChunks();
    if (parent === undefined) return this.#count(path, value);
    this.#chunks ??= { path: parent, value: "" };
    // What follows an empty chunk belongs to a continuation that has not committed.
    this.#chunks.hasEnded ||= value === "";
    if (!this.#chunks.hasEnded) this.#chunks.value += value;
  }

  end(): void {
    this.#endChunks();
    this.#endTask();
  }

  #endChunks(): void {
    if (this.#chunks !== undefined) this.#count(this.#chunks.path, this.#chunks.value);
    this.#chunks = undefined;
  }

  #endTask(): void {
    for (const { type, plain, encrypted } of this.#children.values()) {
      // No step reads the outcome of an earlier run's child.
      if (type === undefined) continue;
      const counts = this.#countsOf(`task/${type}`);
      counts.plain += plain;
      if (counts === this.#counts) continue;
      counts.encrypted += encrypted;
      this.#counts.copied += encrypted;
    }
    this.#children.clear();
  }

  #count(path: ByteString, value: ByteString): void {
    try {
      const plain = this.#plainAt(path, value);
      this.#counts.plain += plain;
    } catch {
      this.#counts.unreadable += 1;
    }
  }

  #plainAt(path: ByteString, value: ByteString): number {
    const { messages, metadata } = LAYOUTS[this.#kind];
    if (path.startsWith("b/")) return this.#plainPayload(value);
    if (messages.test(path)) {
      const { envelope, payload } = decodeMessage(path, value);
      return envelope.c ? 0 : this.#plainPayload(payload);
    }
    if (metadata.test(path)) return 0;
    if (this.#kind !== "task") throw malformed(path);
    const [kind, id, ...rest] = path.split("/");
    // Only the input of a sending task has a user's value.
    if (this.#isSending && (kind === "t" || kind === "h")) {
      const record = kind === "t" ? decodeRecord(path, value) : undefined;
      return record?.state === "done" ? this.#plainHistory(record.history ?? {}) : 0;
    }
    if (this.#isSending && kind === "y") return this.#plainInput(JSON.parse(value));
    if (this.#task !== `${kind}/${id}`) this.#endTask();
    this.#task = `${kind}/${id}`;
    switch (kind) {
      case "t": {
        const record = decodeRecord(path, value);
        return record.state === "done" ? plainValue(record.result) + this.#plainHistory(record.history ?? {}) : 0;
      }
      case "outcomes": {
        const { source, record } = decodeCopy({ key: path, value });
        return this.#addToDependency(source, record.state === "done" ? plainValue(record.result) : 0, value);
      }
      case "results": {
        // The first chunk shows the form.
        const chunk = rest[3];
        const plain = chunk === undefined ? plainJson(value) : Number(chunk === "0000" && !startsEncrypted(value));
        return this.#addToDependency(`${id}/`, plain, value);
      }
      case "n":
        return this.#plainHistory(decodeHistory({ key: path, value } as KeyValue));
      case "h":
      case "p":
      case "r":
      case "y":
        return plainJson(value);
      case "steps":
        return this.#plainInSteps(rest.join("/"), value);
      case "archive":
        return [...unpackArchive(path, value)].reduce((sum, entry) => sum + this.#plainInSteps(...entry), 0);
      default:
        throw malformed(path);
    }
  }

  #plainPayload(payload: ByteString): number {
    if (this.#kind !== "task") return Number(!isCiphertext(payload));
    return this.#plainInput((decodeJson("a task", payload) as Job).input);
  }

  #plainHistory({ input }: History): number {
    return input === undefined ? 0 : this.#plainInput(JSON.parse(input || "null"));
  }

  #plainInput(stored: unknown): number {
    if (!this.#isSending) return plainInput(stored);
    const { value } = stored as SendingInput;
    // A relay holds an input, which is encrypted even if it is empty.
    if (this.#isRelay && (value === "" || value === "null")) return 1;
    return plainJson(byteStringOfText(value));
  }

  #plainInSteps(path: ByteString, stored: ByteString): number {
    if (path.startsWith(PATHS.largeResults) || path.startsWith(PATHS.checkpoint)) {
      // In an archive, these can still be in chunks. The first shows the form.
      const chunk = /\.[\da-f]{8}\/([\da-f]{4})$/.exec(path)?.[1];
      const plain = chunk === undefined ? plainJson(stored) : Number(chunk === "0000" && !startsEncrypted(stored));
      if (path.startsWith(PATHS.checkpoint) || path.startsWith(`${PATHS.largeResult(OWN_RESULTS)}/`)) return plain;
      return this.#addToChild({ id: decodeURIComponent(path.split("/")[1] ?? "") }, plain, stored);
    }
    if (path === PATHS.input || path.startsWith("p/")) return plainJson(stored);
    if (/^(?:[sx~]|in\/[mc])\//.test(path) || (path.startsWith(PATHS.messageIds) && isRequest(stored))) {
      const item = decodeItem<Step>(path, stored);
      // The counts of a group arrive like the outcome of a child of the task's own type.
      if (item.awaitsGroup)
        this.#addToChild({ id: idempotencyKey(item), type: this.location.slice("task/".length) }, 0, "");
      const child = path.startsWith(PATHS.outcomes) ? { id: PATHS.childOf(path) } : item.child;
      return child === undefined ? plainJson(item.value) : this.#addToChild(child, plainJson(item.value), stored);
    }
    if (path.startsWith(JOURNAL)) {
      const { writes } = decodePage({ key: path, value: stored });
      return [...writes].reduce(
        (sum, [each, value]) => sum + (value === null ? 0 : this.#plainInSteps(each, value)),
        0,
      );
    }
    if (path.startsWith(PATHS.adds)) return this.#addToMembers(path, stored);
    if (STEP_METADATA.test(path)) return 0;
    throw malformed(path);
  }

  /** The list of an `add` counts as one value of its members' type. Its first input shows the form. */
  #addToMembers(path: ByteString, stored: ByteString): 0 {
    const [id = "", chunk] = path.slice(PATHS.adds.length).split("/");
    if (chunk === undefined) return this.#addToChild({ id, type: (decodeJson(path, stored) as AddCursor).type }, 0, "");
    const isPlain = chunk === "0000" && !stored.startsWith('{"$quorate.text":"quorate.enc:', stored.indexOf("\n") + 1);
    return this.#addToChild({ id }, Number(isPlain), stored);
  }

  /** The outcome of a dependency counts for its own type, as a child's does. */
  #addToDependency(source: ByteString, plain: number, stored: ByteString): 0 {
    return this.#addToChild({ id: source, type: sourceType(source) }, plain, stored);
  }

  #addToChild({ id, type }: { readonly id: string; readonly type?: string }, plain: number, stored: ByteString): 0 {
    const child = this.#children.get(id) ?? { plain: 0, encrypted: 0 };
    this.#children.set(id, child);
    if (type !== undefined) child.type = type;
    child.plain += plain;
    child.encrypted += fingerprintsIn(stored).length;
    return 0;
  }
}

/** Unlike other values, an empty input is encrypted. */
export function plainInput(stored: unknown): number {
  return Number(ciphertextOf(stored) === undefined);
}

function plainValue(stored: unknown): number {
  return stored === undefined || stored === null ? 0 : plainInput(stored);
}

/** The head of a value in chunks is not a value. */
function plainJson(stored: ByteString): number {
  return stored === "" || stored.startsWith("#") ? 0 : plainValue(parseCheckpoint("a value", stored));
}

function startsEncrypted(chunk: ByteString): boolean {
  return /^\{"\$quorate\.text":"quorate\.enc:[^"]*(?:"\})?$/.test(chunk);
}
