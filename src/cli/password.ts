/** Reads a password from standard input. */
import { decodeText, inputTooLarge, readText } from "../shared/node/text-reader.ts";
import type { Terminal } from "./terminal.ts";

const NAME = "the password on standard input";
const LIMIT = { maxBytes: 64 * 1024 };

/** Prompts without echo on a terminal; otherwise reads all input, without its last line break. */
export async function readPassword(terminal: Terminal, prompt: string): Promise<string> {
  const { stdinControl } = terminal;
  if (stdinControl?.source().kind !== "terminal")
    return (await readText(terminal.stdin, NAME, LIMIT)).replace(/\n$/, "");
  try {
    return decodeText(await editLine(stdinControl.readHidden(() => terminal.err(prompt))), NAME);
  } finally {
    terminal.err("\n");
  }
}

/** Enter and Ctrl-D. */
const END_KEYS = [0x0d, 0x0a, 0x04];
const BACKSPACE_KEYS = [0x7f, 0x08];
const CTRL_U = 0x15;

/** Reads one line from raw keystrokes. Works on bytes, because `node:readline` silently replaces invalid UTF-8. */
async function editLine(keys: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const line: number[] = [];
  const startsCharacter = (byte: number): boolean => (byte & 0xc0) !== 0x80;
  for await (const chunk of keys) {
    for (const key of chunk) {
      if (END_KEYS.includes(key)) return Uint8Array.from(line);
      if (key === CTRL_U) line.length = 0;
      else if (BACKSPACE_KEYS.includes(key)) line.length = Math.max(0, line.findLastIndex(startsCharacter));
      else line.push(key);
    }
    if (line.length > LIMIT.maxBytes) throw inputTooLarge(NAME, LIMIT);
  }
  // The terminal closed before Enter. Return an empty line, so that a partial password is never used.
  return new Uint8Array(0);
}
