/**
 * Keeps a client from using a queue or task type that a later release has converted. `Layout.format` holds the version,
 * and version 1 is stored as its absence, like all released data. Sends, claims and promotions compare that key, which
 * takes no further request. Held messages are still settled, so a conversion must wait for the claims or delete them.
 */

import { textOf } from "../../../shared/wire/byte-string.ts";
import type { KeyValue } from "../../../shared/wire/kv.ts";
import { BatchGuard } from "../../session/batch-guard.ts";
import { mismatch } from "../errors.ts";
import { FORMAT_VERSION, type Layout } from "./layout.ts";

/** @throws QuorateError `MISMATCH` */
export function checkFormat({ prefix }: Layout, { value }: KeyValue): void {
  if (value === `${FORMAT_VERSION}`) return;
  const slash = prefix.indexOf("/");
  const subject = `${prefix.slice(0, slash)} ${JSON.stringify(textOf(prefix.slice(slash + 1, -2)))}`;
  const found = /^\d{1,9}$/.test(value) ? `format version ${value}` : "an unknown format version";
  throw mismatch(
    `${subject} has ${found}, but this client supports version ${FORMAT_VERSION}: upgrade quorate in this process`,
  );
}

const guards = new WeakMap<Layout, BatchGuard>();

export function formatGuard(layout: Layout): BatchGuard {
  const guard = guards.get(layout) ?? new BatchGuard(layout.format, (kv) => checkFormat(layout, kv));
  guards.set(layout, guard);
  return guard;
}
