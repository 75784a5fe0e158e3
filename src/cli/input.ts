/** Reads values, messages and task input from standard input, each within its size limit. */
import { Readable } from "node:stream";
import { requestOverClientLimit } from "../client/connection/request-size.ts";
import { hasCode } from "../client/context/operation-context.ts";
import { decodeText, inputTooLarge, readBytes, readLines, type SizeLimit } from "../shared/node/text-reader.ts";
import { oneLine, usageError } from "./failure.ts";
import type { Json } from "./format/json.ts";
import { parseExactJson } from "./json-input.ts";
import { type Terminal, warn } from "./terminal.ts";

export const STDIN = "standard input";
const MIB = 1024 * 1024;

/**
 * The largest request that the client sends. The server's own limit is configurable, so only the server can enforce it.
 */
const REQUEST_LIMIT: SizeLimit = { maxBytes: 16 * MIB };
/** The largest message that a queue stores. */
const MESSAGE_LIMIT: SizeLimit = { maxBytes: 14 * MIB, remedy: "store the payload externally and send a reference" };
const LINES_LIMIT: SizeLimit = { maxBytes: 64 * MIB, remedy: "split the input and send each part separately" };
const MAX_LINES = 1_000_000;

/** Reads standard input as raw bytes, up to the request size limit. */
export async function readRequestBytes(terminal: Terminal): Promise<Buffer> {
  try {
    return await readBytes(terminal.stdin, STDIN, REQUEST_LIMIT);
  } catch (error) {
    throw hasCode(error, "USAGE") ? requestOverClientLimit(fileSize(terminal), REQUEST_LIMIT.maxBytes) : error;
  }
}

/** Reads standard input as the raw bytes of one message. */
export function readMessage(terminal: Terminal): Promise<Buffer> {
  return readBytes(terminal.stdin, STDIN, MESSAGE_LIMIT);
}

/** Reads all lines before returning any, so that nothing is sent if the input is invalid. */
export async function readTextLines(terminal: Terminal): Promise<readonly string[]> {
  return await decodeLines(await bufferLines(terminal));
}

/** Returns the input of `--lines`, and warns if all of it is one JSON array. On one line, that is a valid item. */
export function warnIfArray(terminal: Terminal, lines: readonly string[]): readonly string[] {
  if (isJsonArray(lines))
    warn(terminal, `${STDIN} is one JSON array, but --lines takes one item per line: split it with jq -c '.[]'`);
  return lines;
}

function isJsonArray(lines: readonly string[]): boolean {
  const first = lines.find((line) => line.trim() !== "")?.trim() ?? "";
  if (!first.startsWith("[") || lines.at(-1)?.trimEnd().endsWith("]") !== true) return false;
  // Parsing a large input only for a warning would take too much memory.
  if (lines.reduce((size, line) => size + line.length, 0) > MIB) return first === "[" || lines.length === 1;
  try {
    return Array.isArray(JSON.parse(lines.join("\n")));
  } catch {
    return false;
  }
}

async function decodeLines(bytes: Buffer): Promise<readonly string[]> {
  const source = Readable.from([bytes]);
  const lines: string[] = [];
  for await (const line of readLines(source, STDIN, MESSAGE_LIMIT)) lines.push(line);
  while (lines.at(-1)?.trim() === "") lines.pop();
  if (lines.length === 1 && lines[0]?.includes("\r") === true)
    throw usageError(`${STDIN} has CR line endings; convert them to LF or CRLF`);
  return lines;
}

/**
 * Reads all of standard input, enforcing the byte and line limits. The limits are checked before decoding, because raw
 * bytes take a fraction of the time and memory of decoded lines.
 */
async function bufferLines(terminal: Terminal): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  let count = 0;
  for await (const chunk of terminal.stdin) {
    const bytes = typeof chunk === "string" ? Buffer.from(chunk) : chunk;
    size += bytes.length;
    for (let at = bytes.indexOf(0x0a); at !== -1; at = bytes.indexOf(0x0a, at + 1)) count++;
    if (size > LINES_LIMIT.maxBytes) throw inputTooLarge(STDIN, LINES_LIMIT);
    if (count > MAX_LINES) throw usageError(`${STDIN} is over the limit of ${MAX_LINES} lines; ${LINES_LIMIT.remedy}`);
    chunks.push(bytes);
  }
  return Buffer.concat(chunks);
}

/** Parses the JSON in an argument, or on standard input if the argument is `-`. */
export async function readJsonArgument(terminal: Terminal, name: string, argument: string): Promise<Json> {
  if (argument !== "-") return parseJson(terminal, argument, name);
  return parseJson(terminal, decodeText(await readMessage(terminal), STDIN), STDIN);
}

/** An optional JSON argument that standard input can replace. */
export interface OptionalInput {
  readonly absent: null | undefined;
  /** How to read standard input; default "pass -". */
  readonly toRead?: string;
  /** How to leave standard input unread. */
  readonly toSkip: string;
}

const TASK_INPUT: OptionalInput = { absent: null, toSkip: "pass null as the input" };

/**
 * Returns the JSON in a redirected file, or `absent` for a terminal or an empty file. A pipe or socket is refused: it may
 * bring the input late, or be inherited and never end, and the command cannot tell which.
 */
export async function readOptionalJson(
  terminal: Terminal,
  { absent, toRead = "pass -", toSkip }: OptionalInput = TASK_INPUT,
): Promise<Json> {
  const source = terminal.stdinControl?.source();
  if (source?.kind === "terminal") return absent;
  const refusal = (state: string): Error =>
    usageError(`${STDIN} ${state}, and no argument says whether to use it: ${toRead} to read it, or ${toSkip}`);
  if (source?.kind === "pipe" || source?.kind === "socket") throw refusal(`is a ${source.kind}`);
  const bytes = await readMessage(terminal);
  // The rest of the file may belong to a `while read` loop.
  if (bytes.length > 0 && bytes.length < (fileSize(terminal) ?? 0)) throw refusal("was partly read by another command");
  const text = decodeText(bytes, STDIN);
  try {
    return text.trim() === "" ? absent : parseJson(terminal, text, STDIN);
  } catch (error) {
    throw usageError(`${oneLine(error)} (to leave ${STDIN} unread, ${toSkip})`);
  }
}

function parseJson(terminal: Terminal, text: string, name: string): Json {
  return parseExactJson(text, name, (message) => warn(terminal, message));
}

function fileSize(terminal: Terminal): number | undefined {
  const source = terminal.stdinControl?.source();
  return source?.kind === "file" ? source.size : undefined;
}
