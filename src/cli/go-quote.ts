/** Parses Go string literals and splits lines into words, as etcdctl does. */
import { byteStringOfText } from "../shared/wire/byte-string.ts";
import type { ByteString } from "../shared/wire/kv.ts";
import { usageError } from "./failure.ts";

const simpleEscapes: Readonly<Record<string, string>> = {
  a: "\x07",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
  "\\": "\\",
  '"': '"',
};

const escape = /\\(?:x([0-9a-fA-F]{2})|([0-3][0-7]{2})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.)|$)/gs;

/**
 * Decodes a Go string literal into bytes: "…" with escapes, or a raw `…`. `\xNN` and `\NNN` produce single bytes; `\u`
 * and `\U` produce UTF-8 characters.
 * @throws usageError naming an invalid escape sequence
 */
export function unquoteGo(literal: string): ByteString {
  const inner = literal.slice(1, -1);
  if (literal.startsWith("`")) return byteStringOfText(inner);
  let bytes = "";
  let from = 0;
  for (const match of inner.matchAll(escape)) {
    bytes += byteStringOfText(inner.slice(from, match.index));
    bytes += decodeEscape(match);
    from = match.index + match[0].length;
  }
  return bytes + byteStringOfText(inner.slice(from));
}

function decodeEscape([whole, hex, octal, unicode4, unicode8, simple]: RegExpExecArray): ByteString {
  if (hex !== undefined) return String.fromCharCode(Number.parseInt(hex, 16));
  if (octal !== undefined) return String.fromCharCode(Number.parseInt(octal, 8));
  const unicode = unicode4 ?? unicode8;
  if (unicode !== undefined) {
    const point = Number.parseInt(unicode, 16);
    if (point <= 0x10ffff && (point < 0xd800 || point > 0xdfff)) return byteStringOfText(String.fromCodePoint(point));
  } else if (simple !== undefined) {
    const char = simpleEscapes[simple];
    if (char !== undefined) return char;
  }
  throw usageError(
    `${JSON.stringify(whole)} is not a valid escape sequence: use \\n, \\t, \\", \\\\, \\xNN, \\NNN or \\uNNNN`,
  );
}

const MAX_WORDS = 100;

/**
 * Splits a line at whitespace. A word that begins with " is a Go string literal, and one that begins with ' is a raw
 * string. Quotes inside a word are ordinary characters.
 * @throws usageError on an unterminated quote, an invalid escape sequence or too many words
 */
export function splitWords(line: string): ByteString[] {
  const words: ByteString[] = [];
  const word = /\s*(?:("[^"\\]*(?:\\.[^"\\]*)*")|'([^']*)'|([^'"\s]\S*))/sy;
  const end = line.trimEnd().length;
  while (word.lastIndex < end) {
    if (words.length === MAX_WORDS)
      throw usageError(`more than ${MAX_WORDS} words; quote a value that contains spaces`);
    const from = word.lastIndex;
    const match = word.exec(line);
    if (match === null) throw usageError(`unterminated quote in ${JSON.stringify(line.slice(from).trim())}`);
    const [, double, single, bare] = match;
    words.push(double === undefined ? byteStringOfText(single ?? bare ?? "") : unquoteGo(double));
  }
  return words;
}
