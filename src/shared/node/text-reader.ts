/**
 * Reads the text files and streams that users supply.
 *
 * Input is UTF-8, or UTF-16 with a byte order mark (BOM). The BOM and trailing blank lines are removed, and CRLF becomes
 * LF. Input that is too large or cannot be decoded throws a `USAGE` error; no character is ever replaced with U+FFFD.
 * Errors of the file system (`ENOENT`, …) pass through unchanged, unless they would quote a key.
 */
import { isUtf8 } from "node:buffer";
import { closeSync, fstatSync, openSync, readSync } from "node:fs";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { hasKeyText } from "../arguments/secret-text.ts";
import { formatByteSize } from "../wire/byte-size.ts";

/** A readable stream. Strings count as UTF-8. */
export type ByteSource = AsyncIterable<Uint8Array | string>;

export interface SizeLimit {
  /** Largest accepted size, before decoding. */
  readonly maxBytes: number;
  /** Advice for input that exceeds the limit, appended to the error message. */
  readonly remedy?: string;
}

export interface TextLayout {
  /** Keeps CRLF and trailing blank lines, for text that is copied to an output. */
  readonly keepLineEndings?: boolean;
}

type Encoding = "UTF-8" | "UTF-16LE" | "UTF-16BE";

/** Bytes needed to detect the encoding. */
const HEAD_BYTES = 4;
const CHUNK_BYTES = 64 * 1024;

/** Reads a text file. The limit also holds for pipes and devices, whose size is not known in advance. */
export function readTextFile(path: string, options: SizeLimit & TextLayout): string {
  return decodeText(readFileBytes(path, options), path, options);
}

/** Reads a file without decoding it. */
export function readFileBytes(path: string, options: SizeLimit): Buffer {
  const descriptor = openFile(path);
  try {
    const stats = fstatSync(descriptor);
    if (stats.isDirectory()) throw inputError(`${path} is a directory; name a file`);
    if (stats.size > options.maxBytes) throw inputTooLarge(path, options, stats.size);
    const buffer = Buffer.allocUnsafe(CHUNK_BYTES);
    const chunks: Buffer[] = [];
    let size = 0;
    for (let count = readSync(descriptor, buffer); count > 0; count = readSync(descriptor, buffer)) {
      size += count;
      if (size > options.maxBytes) throw inputTooLarge(path, options);
      chunks.push(Buffer.from(buffer.subarray(0, count)));
    }
    return Buffer.concat(chunks);
  } finally {
    closeSync(descriptor);
  }
}

function openFile(path: string): number {
  try {
    return openSync(path, "r");
  } catch (error) {
    if (!hasKeyText(path)) throw error;
    const { code } = error as NodeJS.ErrnoException;
    throw inputError(
      `${code}: key or certificate text was given instead of a path; save it to a file and give its path`,
    );
  }
}

/** Reads a whole stream without decoding it. `name` identifies the stream in errors. */
export async function readBytes(source: ByteSource, name: string, limit: SizeLimit): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of source) {
    const bytes = bytesOf(chunk);
    size += bytes.length;
    if (size > limit.maxBytes) throw inputTooLarge(name, limit);
    chunks.push(bytes);
  }
  return Buffer.concat(chunks);
}

/** Reads a whole stream as text. */
export async function readText(source: ByteSource, name: string, options: SizeLimit & TextLayout): Promise<string> {
  return decodeText(await readBytes(source, name, options), name, options);
}

/**
 * Decodes a complete input. Unless `keepLineEndings` is set, converts CRLF to LF and removes trailing blank lines; the
 * last non-blank line keeps its line break.
 */
export function decodeText(bytes: Uint8Array, name: string, layout: TextLayout = {}): string {
  const decoder = new Decoder(name);
  const text = decoder.decode(decoder.codeUnits(bytes, true), 1);
  if (layout.keepLineEndings === true) return text;
  const lineEnd = text.indexOf("\n", text.trimEnd().length);
  return crlfToLf(lineEnd === -1 ? text : text.slice(0, lineEnd + 1));
}

/**
 * Replaces CRLF with LF. Avoids `replaceAll`, which allocates for each match and so needs hundreds of megabytes for
 * millions of lines.
 */
function crlfToLf(text: string): string {
  if (!text.includes("\r\n")) return text;
  const bytes = Buffer.from(text);
  let length = 0;
  for (let index = 0; index < bytes.length; index++) {
    if (bytes[index] !== 0x0d || bytes[index + 1] !== 0x0a) bytes[length++] = bytes[index] ?? 0;
  }
  return bytes.toString("utf8", 0, length);
}

/**
 * Yields the lines of a stream of any length, without line breaks. The limit applies to each line, and to each run of
 * blank lines. Blank lines are yielded unless they end the stream, so callers can count line numbers.
 */
export async function* readLines(
  source: ByteSource,
  name: string,
  limit: SizeLimit,
): AsyncGenerator<string, void, undefined> {
  const splitter = new LineSplitter(name, limit);
  for await (const chunk of source) {
    for (const line of splitter.push(bytesOf(chunk), false)) yield line;
  }
  yield* splitter.push(new Uint8Array(0), true);
}

/** Creates the error for input that exceeds its limit. `size` is omitted if reading stopped at the limit. */
export function inputTooLarge(name: string, limit: SizeLimit, size?: number): QuorateError {
  const actual = size === undefined ? "" : `${formatByteSize(size)}, `;
  const remedy = limit.remedy ?? "check that this is the intended input";
  return inputError(`${name} is ${actual}over the limit of ${formatByteSize(limit.maxBytes)}; ${remedy}`);
}

/** The maximum number of consecutive blank lines. They are buffered until it is known whether they end the stream. */
const MAX_BLANK_LINES = 100_000;

class LineSplitter {
  readonly #name: string;
  readonly #limit: SizeLimit;
  readonly #decoder: Decoder;
  #lineNumber = 1;
  /** Code units of the current line. */
  #pending = "";
  #blankLines: string[] = [];
  #blankLength = 0;

  constructor(name: string, limit: SizeLimit) {
    this.#name = name;
    this.#limit = limit;
    this.#decoder = new Decoder(name);
  }

  *push(bytes: Uint8Array, isLast: boolean): Generator<string, void, undefined> {
    const parts = this.#decoder.codeUnits(bytes, isLast).split("\n");
    for (const [index, part] of parts.entries()) {
      this.#pending += part;
      if (this.#pending.length * this.#decoder.unitBytes > this.#limit.maxBytes)
        throw inputTooLarge(`${this.#name}, line ${this.#lineNumber}`, this.#limit);
      if (isLast || index < parts.length - 1) yield* this.#endLine();
    }
  }

  #endLine(): string[] {
    const units = this.#pending.endsWith("\r") ? this.#pending.slice(0, -1) : this.#pending;
    const line = this.#decoder.decode(units, this.#lineNumber++);
    this.#pending = "";
    const lines = this.#blankLines;
    lines.push(line);
    if (line.trim() !== "") {
      this.#blankLines = [];
      this.#blankLength = 0;
      return lines;
    }
    this.#blankLength += line.length;
    if (lines.length > MAX_BLANK_LINES || this.#blankLength > this.#limit.maxBytes) {
      const first = this.#lineNumber - lines.length;
      throw inputError(`${this.#name}, line ${first}: too many blank lines in a row (${lines.length}); remove them`);
    }
    return [];
  }
}

/**
 * Decodes in two steps, first bytes to code units and then code units to text, so that lines can be found and counted
 * before they are validated.
 */
class Decoder {
  readonly #name: string;
  #encoding: Encoding | undefined;
  /**
   * Bytes carried over to the next chunk: the start of the input until the encoding is known, and afterwards half a
   * UTF-16 code unit.
   */
  #carry: Uint8Array = new Uint8Array(0);

  constructor(name: string) {
    this.#name = name;
  }

  get unitBytes(): number {
    return this.#encoding === "UTF-8" ? 1 : 2;
  }

  /** Converts the next chunk to a string with one character per code unit. */
  codeUnits(chunk: Uint8Array, isLast: boolean): string {
    let bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
    if (this.#carry.length > 0) bytes = Buffer.concat([this.#carry, bytes]);
    if (this.#encoding === undefined) {
      this.#carry = bytes;
      // Do not wait for more bytes after a short but complete first line, because its sender may be waiting for a
      // response.
      const isShortLine = bytes.at(-1) === 0x0a && !bytes.includes(0);
      if (bytes.length < HEAD_BYTES && !isLast && !isShortLine) return "";
      const [encoding, bomBytes] = detectEncoding(bytes, this.#name);
      this.#encoding = encoding;
      bytes = bytes.subarray(bomBytes);
    }
    const whole = bytes.subarray(0, bytes.length - (bytes.length % this.unitBytes));
    this.#carry = bytes.subarray(whole.length);
    if (this.#encoding === "UTF-8") return whole.toString("latin1");
    const littleEndian = this.#encoding === "UTF-16BE" ? Buffer.from(whole).swap16() : whole;
    // A truncated code unit becomes a lone surrogate, which `decode` reports with its line.
    return littleEndian.toString("utf16le") + (isLast && this.#carry.length > 0 ? "\ud800" : "");
  }

  /** Converts whole lines of code units to text. */
  decode(units: string, firstLine: number): string {
    const text = this.#tryDecode(units);
    if (text !== null) return text;
    const line = firstLine + this.#validLines(units);
    const guess = this.#encoding === "UTF-8" ? " (it may be Latin-1, Windows-1252 or binary data)" : "";
    throw inputError(`${this.#name}, line ${line}: not valid ${this.#encoding}${guess}; save it as UTF-8`);
  }

  /** Counts the lines before the first invalid one. Skips valid blocks first: there may be millions of lines. */
  #validLines(units: string): number {
    let start = 0;
    for (const step of [CHUNK_BYTES, 0]) {
      let end = units.indexOf("\n", start + step);
      while (end !== -1 && this.#tryDecode(units.slice(start, end)) !== null) {
        start = end + 1;
        end = units.indexOf("\n", start + step);
      }
    }
    let count = 0;
    for (let index = 0; index < start; index++) if (units[index] === "\n") count++;
    return count;
  }

  #tryDecode(units: string): string | null {
    if (this.#encoding !== "UTF-8") return /\p{Surrogate}/u.test(units) ? null : units;
    if (!/[\x80-\xff]/.test(units)) return units;
    const bytes = Buffer.from(units, "latin1");
    return isUtf8(bytes) ? bytes.toString("utf8") : null;
  }
}

function detectEncoding(bytes: Buffer, name: string): [encoding: Encoding, bomBytes: number] {
  const head = bytes.toString("hex", 0, HEAD_BYTES);
  if (head === "fffe0000" || head === "0000feff")
    throw inputError(`${name}, line 1: UTF-32 is not supported; save it as UTF-8`);
  if (head.startsWith("efbbbf")) return ["UTF-8", 3];
  if (head.startsWith("fffe")) return ["UTF-16LE", 2];
  if (head.startsWith("feff")) return ["UTF-16BE", 2];
  // ASCII text in UTF-16 without a BOM would pass as valid UTF-8, so detect it by the NUL byte next to each character.
  if (/^(?:(?!00)..00){2}$|^(?:00(?!00)..){2}$/.test(head))
    throw inputError(`${name}, line 1: looks like UTF-16 without a byte order mark; save it as UTF-8`);
  return ["UTF-8", 0];
}

function bytesOf(chunk: Uint8Array | string): Uint8Array {
  return typeof chunk === "string" ? Buffer.from(chunk) : chunk;
}

export function inputError(message: string): QuorateError {
  return new QuorateError("USAGE", GrpcStatus.invalidArgument, message);
}
