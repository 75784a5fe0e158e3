/**
 * Keeps a client from using a queue or task type that a later release has converted. `Layout.format` holds the version,
 * and version 1 is stored as its absence, like all released data. Sends, claims and promotions compare that key, which
 * takes no further request. Held messages are still settled, so a conversion must wait for the claims or delete them.
 *
 * The same key marks a task type, queue or topic as encrypted. Only writes of plain text are then refused.
 */

import { BatchGuard } from "../../client/session/batch-guard.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { textOf } from "../../shared/wire/byte-string.ts";
import type { KeyValue } from "../../shared/wire/kv.ts";
import { mismatch } from "../checks/errors.ts";
import { FORMAT_VERSION, type Layout } from "./layout.ts";

export const ENCRYPTED_FORMAT: string = `${FORMAT_VERSION} encrypted`;

/** The layout of a task type, queue or topic. */
export type Marked = Pick<Layout, "prefix" | "format"> & Partial<Pick<Layout, "settings">>;

export function describeMarked({ prefix }: Marked): string {
  const slash = prefix.indexOf("/");
  return `${prefix.slice(0, slash)} ${JSON.stringify(textOf(prefix.slice(slash + 1, -2)))}`;
}

/** @throws QuorateError `MISMATCH` */
export function checkFormat(layout: Marked, { value }: Pick<KeyValue, "value">): void {
  if (value === `${FORMAT_VERSION}` || value === ENCRYPTED_FORMAT) return;
  const subject = describeMarked(layout);
  const found = /^\d{1,9}$/.test(value) ? `format version ${value}` : "an unknown format version";
  throw mismatch(
    `${subject} has ${found}, but this client supports version ${FORMAT_VERSION}: upgrade quorate in this process`,
  );
}

const guards = new WeakMap<Layout, BatchGuard>();

export function formatGuard(layout: Layout): BatchGuard {
  const known = guards.get(layout);
  if (known !== undefined) return known;
  const guard = new BatchGuard(layout.format, (kv) => checkFormat(layout, kv));
  guards.set(layout, guard);
  return guard;
}

/** @throws QuorateError `ENCRYPTION_KEY_MISSING` if `format` marks the type as encrypted */
export function checkPlaintext(layout: Marked, format: string | undefined): void {
  if (format !== ENCRYPTED_FORMAT) return;
  const remedy = "give this client its encrypted() codec, or turn encryption off with decryptOnly: true";
  const message = `${describeMarked(layout)} is encrypted, and accepts no plain text: ${remedy}`;
  throw new QuorateError("ENCRYPTION_KEY_MISSING", GrpcStatus.failedPrecondition, message);
}

/** Like `formatGuard`, for sends that are not encrypted. */
export function plaintextGuard(layout: Marked): BatchGuard {
  return new BatchGuard(layout.format, (kv) => {
    checkFormat(layout, kv);
    checkPlaintext(layout, kv.value);
  });
}
