/** The headers that identify and authenticate a task's request. */

import { outerDate } from "../../../shared/arguments/outer-date.ts";
import type { Signatures } from "../../../transactions/http/signature.ts";
import { HEADERS } from "../../../transactions/http/wire.ts";

export const KEY_V2 = "quorate-idempotency-key-v2";
export const SIGNATURE_V2 = "quorate-signature-v2";

export interface SignedTask {
  /** See `idempotency-key.ts`. */
  readonly key: string;
  readonly body: Uint8Array;
}

export async function signedHeaders(
  signatures: Signatures,
  path: string,
  { key, body }: SignedTask,
): Promise<Record<string, string>> {
  const timestamp = outerDate(Date).now();
  const signature = await signatures.signRequest({ path, timestamp, body, audience: "task-v2", idempotencyKey: key });
  return {
    [HEADERS.timestamp]: String(timestamp),
    [HEADERS.keyId]: signature.keyId,
    [KEY_V2]: key,
    [SIGNATURE_V2]: signature.hex,
  };
}
