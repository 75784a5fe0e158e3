/** Encodes names and IDs in keys. */

import { badValue, type Rule } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";

/**
 * The key prefix of a named lock, queue or other object: `lock/invoice/42//`. Two slashes end the name, so the keys of
 * "invoice" and "invoice/42" never overlap. `etcdctl lock` adds the last slash itself: `etcdctl lock lock/invoice/42/`.
 * @throws QuorateError `INVALID_ARGUMENT` if a name is empty, ends with a slash, or has two of them in a row
 */
export function namePrefix(kind: string, name: string): ByteString {
  is.nameOf(kind)(name, kind, "name");
  return byteStringOfText(`${kind}/${name}//`);
}

/**
 * Percent-encodes a user-supplied name or ID as one key segment, which is ASCII and has no slashes.
 * @throws QuorateError `INVALID_ARGUMENT`
 */
export function keyPart(text: string, description: string): ByteString {
  return encodeURIComponent(identifier(text, "key encoding", description));
}

/** Decodes a key segment that `keyPart` encoded. */
export function textOfPart(part: ByteString): string {
  return decodeURIComponent(part);
}

export const MAX_PART_LENGTH = 512;

/** Validates an ID, key or name that is to be encoded with `keyPart`. */
export const identifier: Rule = (value, call, name) => {
  if (typeof value !== "string" || value === "" || value.length > MAX_PART_LENGTH) {
    throw badValue(value, call, name, `give a string of 1 to ${MAX_PART_LENGTH} characters`);
  }
  return is.text(value, call, name);
};

/** Describes a named object for error messages, such as `queue "mail"`. */
export function describeNamed(kind: string, name: string): string {
  return `${kind} ${JSON.stringify(is.string(name, kind, "name"))}`;
}

/** Returns the explicit prefix if there is one, and otherwise the prefix derived from the name. */
export function prefixOf(kind: string, name: string, explicitPrefix: string | undefined): ByteString {
  if (explicitPrefix === undefined) return namePrefix(kind, name);
  return byteStringOfText(explicitPrefix);
}
