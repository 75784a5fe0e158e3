/**
 * The live records of a dead-letter topic, by the offset of their messages. Several messages can have one offset,
 * because a recreated or truncated topic uses its offsets again.
 */
import { fingerprintOf, offsetOfKey } from "./letter.ts";
import type { KafkaRecord, StoredRecord } from "./records.ts";

export interface IndexedLetter {
  /** The message's offset, followed by `/<fingerprint>` once a later message with that offset has a letter. */
  id: string;
  readonly fingerprint: string;
  /** The key and offset of the letter's record in the dead-letter topic. */
  readonly key: string;
  readonly offset: number;
}

export class LetterIndex {
  readonly #letters = new Map<string, readonly IndexedLetter[]>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Applies the topic's next record. A letter replaces one with the same key, or of the same message. */
  add(record: StoredRecord): void {
    const key = String(record.key);
    const offset = offsetOfKey(key);
    const fingerprint = record.value === null ? null : fingerprintOf(record);
    const before = this.#at(key);
    const after = before.filter((letter) => letter.key !== key && letter.fingerprint !== fingerprint);
    if (fingerprint !== null) {
      for (const letter of after) letter.id = `${offset}/${letter.fingerprint}`;
      after.push({ id: offset, fingerprint, key, offset: record.offset });
    }
    this.#size += after.length - before.length;
    if (after.length === 0) this.#letters.delete(offset);
    else this.#letters.set(offset, after);
  }

  /** An ID with a fingerprint stays valid after compaction has removed the later letter. */
  get(id: string): IndexedLetter | undefined {
    return this.#at(id).find((letter) => id === letter.id || id.endsWith(`/${letter.fingerprint}`));
  }

  /** Returns the letter that `record` holds, unless it has been replaced or removed. */
  of(record: StoredRecord): IndexedLetter | undefined {
    return this.#at(String(record.key)).find(({ offset }) => offset === record.offset);
  }

  /** Whether writing `record` would make compaction delete the letter of another message. */
  wouldReplaceOther(record: KafkaRecord): boolean {
    const key = String(record.key);
    return this.#at(key).some((letter) => letter.key === key && letter.fingerprint !== fingerprintOf(record));
  }

  #at(key: string): readonly IndexedLetter[] {
    return this.#letters.get(offsetOfKey(key)) ?? [];
  }
}
