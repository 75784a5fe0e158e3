/** Merges versions from one store into the other. Doing so twice, late or in any order has the same result. */
import { Backoff } from "../../../client/connection/backoff.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { COUNTER_RECORD } from "../counter-record.ts";
import { inContext, tooLarge } from "../errors.ts";
import {
  COUNTERS,
  decodeVersion,
  MAPS,
  MAX_RECORD_BYTES,
  type RecordFormat,
  type Version,
  versionOf,
} from "../layout.ts";
import { MAP_RECORD } from "../map-record.ts";
import { type Replacement, replacementOf } from "../site.ts";
import { batchesOf, type Cost } from "./batches.ts";
import type { LinkEnd } from "./link-end.ts";

/** Each failure after that many restarts the link, which costs a comparison. */
const MAX_UNKNOWN_OUTCOMES = 3;

/** Some versions of one record. */
export interface Incoming {
  readonly path: ByteString;
  readonly versions: readonly Version[];
  /** Set if a listing found no version in the target, which saves a read. */
  readonly isNew?: boolean;
}

interface Merge extends Replacement {
  readonly incoming: Incoming;
}

/** Returns a result for each path. A store with lower limits than the default gets smaller requests. */
export async function inHalves<T>(
  paths: readonly ByteString[],
  send: (paths: readonly ByteString[]) => Promise<T[]>,
): Promise<T[]> {
  if (paths.length === 0) return [];
  try {
    return await send(paths);
  } catch (error) {
    if (paths.length === 1 || !isTooLarge(error)) throw error;
    const [first, second] = halves(paths);
    return [...(await inHalves(first, send)), ...(await inHalves(second, send))];
  }
}

/** Returns the versions of each record. */
function read(end: LinkEnd, records: readonly Pick<Incoming, "path">[]): Promise<Version[][]> {
  return inHalves(
    records.map(({ path }) => path),
    async (paths) => {
      return (await end.request((call) => end.tokens.track(() => end.site.readWithToken(paths, call)))).versions;
    },
  );
}

/** Reads one batch from the source, and copies it. Returns the versions that it has read. */
export async function copyStored(
  source: LinkEnd,
  target: LinkEnd,
  batch: readonly { readonly path: ByteString; readonly isNew: boolean }[],
): Promise<Version[][]> {
  const versions = await read(source, batch);
  await copy(
    source,
    target,
    batch.map(({ path, isNew }, at) => ({ path, isNew, versions: versions[at] ?? [] })),
  );
  return versions;
}

/** Copies one batch. It reports and leaves out the records that cannot be read or stored. */
export async function copy(source: LinkEnd, target: LinkEnd, batch: readonly Incoming[]): Promise<void> {
  const backoff = new Backoff(target.site.kv.store.random);
  for (let [pending, failures] = [batch, 0]; ; await target.run.ctx.sleep(backoff.next())) {
    const known = pending.filter(({ isNew }) => !isNew);
    const stored = await read(target, known);
    const versionsOf = new Map(known.map((incoming, at) => [incoming, stored[at]]));
    const merges = pending.flatMap(
      (incoming) => mergeOf(source, target, incoming, versionsOf.get(incoming) ?? []) ?? [],
    );
    const again: Merge[] = [];
    for await (const { batch: part } of batchesOf(merges, costOf)) {
      try {
        again.push(...(await write(source, target, part)));
      } catch (error) {
        if (!hasCode(error, "OUTCOME_UNKNOWN") || ++failures > MAX_UNKNOWN_OUTCOMES) throw error;
        again.push(...part);
      }
    }
    if (again.length === 0) return;
    pending = again.map(({ incoming }) => ({ ...incoming, isNew: false }));
  }
}

/** Returns null if there is nothing to write. */
function mergeOf(source: LinkEnd, target: LinkEnd, incoming: Incoming, stored: readonly Version[]): Merge | null {
  const { path } = incoming;
  const format = formatOf(path);
  const readable = (end: LinkEnd, versions: readonly Version[]): (readonly [Version, unknown])[] =>
    versions.flatMap((version) => {
      const record = format === null ? null : decodeVersion(format, version);
      if (record === null) end.skipUnreadable(version.key);
      return record === null ? [] : [[version, record] as const];
    });
  const [theirs, ours] = [readable(source, incoming.versions), readable(target, stored)];
  const [first, ...others] = [...theirs, ...ours];
  if (format === null || first === undefined || theirs.length === 0) return null;
  const merged = others.reduce((record, [, other]) => format.merge(record, other), first[1]);
  const version = others.length === 0 ? first[0] : versionOf(path, format.encode(merged));
  if (version.value.length > MAX_RECORD_BYTES) {
    target.run.onSkipped(
      tooLarge(`with ${keyOf(source, incoming)}, the record ${target.site.describe(path)}`, version.value.length),
      [path],
    );
    return null;
  }
  const replacement = replacementOf(
    version,
    ours.map(([{ key }]) => key),
  );
  // If the key is taken although it was not merged, its value is damaged.
  const isBlocked = !replacement.isStored && stored.some(({ key }) => key === version.key);
  if (isBlocked || (replacement.isStored && replacement.replaces.length === 0)) return null;
  if (!replacement.isStored && theirs.some(([{ key }]) => key === version.key)) target.expectEcho(version.key);
  return { ...replacement, incoming };
}

function formatOf(path: ByteString): RecordFormat<unknown> | null {
  if (path.startsWith(MAPS)) return MAP_RECORD;
  return path.startsWith(COUNTERS) ? COUNTER_RECORD : null;
}

function costOf({ version, replaces }: Replacement): Cost {
  return { operations: 1 + replaces.length, bytes: version.value.length + (2 + replaces.length) * version.key.length };
}

/** Returns the merges that another write has overtaken. */
async function write(source: LinkEnd, target: LinkEnd, merges: readonly Merge[]): Promise<readonly Merge[]> {
  try {
    const written = await target.request((call) => target.tokens.track(() => target.site.replace(merges, call)));
    if (written === null) return merges;
  } catch (error) {
    const isOfOneRecord = isTooLarge(error) || hasCode(error, "INVALID_ARGUMENT");
    if (isOfOneRecord && merges.length > 1) {
      const [first, second] = halves(merges);
      return [...(await write(source, target, first)), ...(await write(source, target, second))];
    }
    // A store that is full or read-only must not stop the copies in the other direction.
    if (!isOfOneRecord && !hasCode(error, "NO_SPACE", "DISK_FULL", "PERMISSION_DENIED")) throw error;
    const [{ incoming }] = merges as readonly [Merge];
    const subject = `${keyOf(source, incoming)}, a version of the record ${target.site.describe(incoming.path)}`;
    target.run.onSkipped(
      inContext(`cannot store ${subject}`, error),
      merges.map((merge) => merge.incoming.path),
    );
  }
  return [];
}

/** Names a key that `kv.delete()` finds, which a record's path is not. */
function keyOf(source: LinkEnd, { path, versions }: Incoming): string {
  return `the key ${source.site.describe(versions.at(-1)?.key ?? path)} of ${source.name}`;
}

function isTooLarge(error: unknown): boolean {
  return hasCode(error, "REQUEST_TOO_LARGE", "RESPONSE_TOO_LARGE", "TOO_MANY_OPS");
}

function halves<T>(items: readonly T[]): [T[], T[]] {
  return [items.slice(0, items.length >> 1), items.slice(items.length >> 1)];
}
