/** The `seen` of a map entry: the tags of its values, and a checksum that ties them to their key. */
import { badValue } from "../../shared/arguments/check.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { digestOf } from "./layout.ts";
import type { MapRecord } from "./map-record.ts";

const checksumOf = (key: ByteString, tags: string): string => digestOf(`${key}\0${tags}`).slice(0, 8);

/**
 * Lists only the writers that have a value, so its size does not grow with the key's history.
 * @param key the path, with the replica's prefix
 */
export function encodeSeen(key: ByteString, { writers, values }: MapRecord): string {
  const current = [...new Set(values.map(({ writer }) => writer))];
  const tags = current.map((writer) => `${writer}-${writers.get(writer)}.`).join("");
  return tags + checksumOf(key, tags);
}

/** @throws QuorateError `INVALID_ARGUMENT` if it was changed, or read from another key */
export function decodeSeen(key: ByteString, seen: string, call: string): Map<string, number> {
  const [, tags, checksum] = /^((?:[\da-z]{1,32}-[1-9]\d{0,14}\.)*)([\w-]{8})$/.exec(seen) ?? [];
  if (tags === undefined || checksum !== checksumOf(key, tags)) {
    throw badValue(seen, call, "seen", "give the unchanged `seen` of an entry with this key");
  }
  return new Map(Array.from(tags.matchAll(/(\w+)-(\d+)/g), ([, writer = "", number]) => [writer, Number(number)]));
}
