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

/** Ends the reasons that legacy workers have stored, in place of `REFUSAL_SUFFIX`. */
const LEGACY_SUFFIX = ' (onAmbiguity is "refuse")';

export function decodeRefusal(stored: string): string {
  return stored.endsWith(LEGACY_SUFFIX) ? stored.slice(0, -LEGACY_SUFFIX.length) + REFUSAL_SUFFIX : stored;
}
