/** Reads the dashboard's keys. No error quotes the text or the path, because either may be a secret. */

import { QuorateError } from "../../errors.ts";
import { type EncryptionKey, parseKeys } from "../../integrations/encryption/keys.ts";
import { decodeText, readFileBytes } from "../../shared/node/text-reader.ts";
import { usageError } from "../failure.ts";
import type { Terminal } from "../terminal.ts";

const VARIABLE = "QUORATE_ENCRYPTION_KEYS";
const FLAG = "--encryption-keys-file";
const MAX_BYTES = 1 << 20;

export function readEncryptionKeys(file: string | undefined, { env }: Terminal): EncryptionKey[] | undefined {
  const text = file === undefined ? env[VARIABLE] || undefined : decodeText(read(file), FLAG);
  if (text === undefined) return undefined;
  try {
    if (text.trim() === "") throw new Error("it is empty: give a JSON array of keys");
    return parseKeys(JSON.parse(text.trim()));
  } catch (error) {
    const problem =
      error instanceof SyntaxError
        ? 'the keys must be JSON, such as [{"id":"2026","secret":"<base64>"}], with no comments, trailing commas or other text'
        : (error as Error).message.replace(/^encrypted: /, "");
    throw usageError(`${file === undefined ? VARIABLE : FLAG}: ${problem}`);
  }
}

function read(file: string): Uint8Array {
  try {
    return readFileBytes(file, { maxBytes: MAX_BYTES });
  } catch (error) {
    if (error instanceof QuorateError) throw usageError(error.message.replace(file, FLAG));
    throw usageError(`${FLAG} cannot be read (${(error as NodeJS.ErrnoException).code}): give the path of a JSON file`);
  }
}
