/** Maps names to key prefixes. This is a stored layout: clients that map a name differently do not exclude each other. */
import { createHash } from "node:crypto";

const MAX_PREFIX_LENGTH = 1_024;
/**
 * Matches the characters that must be escaped. An agent rejects characters that its Go version does not consider
 * printable, so only long-established ranges are allowed: ASCII, Latin, Greek, Cyrillic, kana, CJK and Hangul. `~`
 * starts an escape sequence, and agents decode `%` again to validate a key.
 */
const UNSAFE_CHARACTER =
  /[^ -}\u00c0-\u024f\u038e-\u03a1\u03a3-\u03ce\u0400-\u0481\u048a-\u04ff\u3041-\u3096\u30a1-\u30ff\u4e00-\u9fa5\uac00-\ud7a3]|%/gu;
/** Matches the parts of a name that path normalization would change or key validation would reject. */
const UNSAFE_PATH = /^[ /]|\.{2,}|(?<=^|\/)\.(?=\/|$)/g;

/** Returns the prefix of a name's keys, including the trailing slash. */
export function prefixOf(name: string): string {
  const escaped = name.replace(UNSAFE_CHARACTER, escapeBytes).replace(UNSAFE_PATH, escapeBytes);
  if (escaped.length <= MAX_PREFIX_LENGTH) return `${escaped}/`;
  return `${escaped.slice(0, MAX_PREFIX_LENGTH)}~~${createHash("sha256").update(name).digest("hex")}/`;
}

function escapeBytes(text: string): string {
  return Buffer.from(text).toString("hex").replace(/../g, "~$&");
}
