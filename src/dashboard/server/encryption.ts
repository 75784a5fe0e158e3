/** Applies the dashboard's own keys. Those of a supplied client never decrypt what visitors see. */

import type { TaskType } from "../../index.ts";
import { decryptBytes, type Encrypted, writableType } from "../../work/operations.ts";
import type { Context } from "./route.ts";

/** @throws QuorateError `ENCRYPTION_KEY_MISSING` if the type is encrypted, and neither the client nor the dashboard has keys */
export function typeToWrite(name: string, context: Context): Promise<TaskType<unknown, unknown>> {
  return writableType(name, context, "give the dashboard its keys, with encryptionKeys or --encryption-keys-file");
}

export function placeholder({ keyId }: Encrypted): string {
  return `[encrypted with the key "${keyId}"]`;
}

/** Replaces a ciphertext with its content or a placeholder. */
export function bytesToShow(stored: Uint8Array, context: Context): Buffer {
  const shown = decryptBytes(stored, context);
  if (shown === "damaged") return Buffer.from("[encrypted, and altered or damaged]");
  return "keyId" in shown ? Buffer.from(placeholder(shown)) : Buffer.from(shown);
}
