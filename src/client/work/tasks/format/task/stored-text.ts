/**
 * Stored reasons, log lines and errors can quote a task's data, so they come from `TaskCipher`, which encrypts or escapes
 * them. Storing a plain string or `TaskError` fails to compile (`test/manual/types/stored-text.ts`).
 */

declare const STORED: unique symbol;

export interface StoredBrand {
  readonly [STORED]: true;
}

export type StoredText = string & StoredBrand;

/** For the library's own words, which clients without keys write too. They may quote only names, IDs, sizes and stored text. */
export function libraryText(text: string): StoredText {
  return text as StoredText;
}

/** Ends the reason of a refused run. By it, a parent keeps its child's failure from its `catch`. */
export const REFUSAL_SUFFIX = " (the handler cannot catch this error)";

/** The stored form of `REFUSAL_SUFFIX`. Legacy workers compare these exact bytes. */
const STORED_REFUSAL_SUFFIX = ' (onAmbiguity is "refuse")';

export function encodeRefusal(plain: string): string {
  return replaceSuffix(plain, REFUSAL_SUFFIX, STORED_REFUSAL_SUFFIX);
}

export function decodeRefusal(stored: string): string {
  return replaceSuffix(stored, STORED_REFUSAL_SUFFIX, REFUSAL_SUFFIX);
}

function replaceSuffix(text: string, suffix: string, replacement: string): string {
  return text.endsWith(suffix) ? text.slice(0, -suffix.length) + replacement : text;
}
