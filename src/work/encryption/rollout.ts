/**
 * Tells the store which stage of encryption a client has reached, through the mark (`storage/format-version.ts`) and the entry
 * `rollout`, which says that plain and encrypted values may both be stored. The entry is never removed, because delayed
 * messages and dead letters outlast a rollout.
 *
 *     stage             entry                           mark
 *     decryptOnly       "decryptOnly"                   removed
 *     allowPlaintext    "allowPlaintext", if absent     removed by a consumer, unless the entry is "decryptOnly"
 *     required                                          set
 *
 * So in an application that uses all stages, no two adjacent ones undo each other's writes. An application that has never
 * used `decryptOnly` turns encryption off with `allowPlaintext` alone.
 */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import { reasonOf } from "../../client/context/error-message.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { Encryption } from "../../client/kv/encryption.ts";
import { comparison, deleteOp, getOp, isAbsent, putOp, rangeAt } from "../../client/kv/requests.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { describeMarked, ENCRYPTED_FORMAT, type Marked } from "../storage/format-version.ts";

/** The name of the entry; see `stored-settings.ts`. */
export const ROLLOUT = "rollout";

const WARNING = "QUORATE_ENCRYPTION_MARK";
const CALL: CallOptions = { timeoutMs: 5_000 };

export type Stage = "decryptOnly" | "allowPlaintext" | "required";

export function stageOf({ decryptOnly, allowPlaintext }: Encryption): Stage {
  if (decryptOnly) return "decryptOnly";
  return allowPlaintext ? "allowPlaintext" : "required";
}

/** Never rejects. Returns false if a write has failed and may succeed later. */
export async function writeStage(store: Store, layout: Marked, stage: Stage, isConsumer: boolean): Promise<boolean> {
  const { format } = layout;
  try {
    if (stage === "required") {
      await store.txn({ compare: [isAbsent(format)], success: [putOp(format, ENCRYPTED_FORMAT)], failure: [] }, CALL);
      return true;
    }
    const entry = await recordRollout(store, layout, stage, CALL);
    if (stage === "decryptOnly" || (isConsumer && entry !== "decryptOnly")) await removeMark(store, layout, stage);
    return true;
  } catch (error) {
    if (hasCode(error, "CLOSED")) return true;
    warnNotTold(store, layout, "whether to refuse plain text", error);
    return hasCode(error, "PERMISSION_DENIED");
  }
}

/** Writes the entry, and returns its value. A user who may not write it gets a warning. */
export async function recordRollout(store: Store, layout: Marked, stage: Stage, call: CallOptions): Promise<string> {
  const key = `${layout.format}/${ROLLOUT}`;
  const compare = stage === "decryptOnly" ? [] : [isAbsent(key)];
  try {
    const reply = await store.txn({ compare, success: [putOp(key, stage)], failure: [getOp(key)] }, call);
    return reply.succeeded ? stage : (rangeAt(reply.responses, 0).kvs[0]?.value ?? stage);
  } catch (error) {
    if (!hasCode(error, "PERMISSION_DENIED")) throw error;
    warnNotTold(store, layout, "that values may be plain or encrypted", error);
    return stage;
  }
}

async function removeMark(store: Store, layout: Marked, stage: Stage): Promise<void> {
  const compare = [comparison(layout.format, { value: ENCRYPTED_FORMAT })];
  const { succeeded } = await store.txn({ compare, success: [deleteOp(layout.format)], failure: [] }, CALL);
  if (!succeeded || stage !== "decryptOnly") return;
  logOf(store.clock).warnOnce(
    `${describeMarked(layout)} accepts plain text again, because this client has decryptOnly: remove that option unless you are turning encryption off`,
    WARNING,
  );
}

function warnNotTold(store: Store, layout: Marked, fact: string, error: unknown): void {
  const subject = `${describeMarked(layout)}: the store was not told ${fact}`;
  logOf(store.clock).warnOnce(`${subject}; the next worker to start tries again: ${reasonOf(error)}`, WARNING, subject);
}
