/**
 * Compares all records of two stores by their keys, and copies those that differ in both directions.
 *
 * Each page is read at the latest revision, so no compaction can interrupt it. The caller must already be watching both
 * stores, which covers the records that change meanwhile. It starts where the last comparison was interrupted, and wraps
 * around, so that short connections together reach every record.
 */
import type { Clock } from "../../../environment.ts";
import { byteString, bytesOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { parseKey, TOKEN, versionOf } from "../layout.ts";
import { inBatches } from "./batches.ts";
import { copyStored } from "./copy.ts";
import type { LinkEnd } from "./link-end.ts";
import { Pace } from "./pace.ts";
import type { Position, Side } from "./position.ts";
import { fingerprintOf, type Verified } from "./verified.ts";

export const FIRST_PAGE_SIZE = 128;
const PAGE_SIZE = 2_000;

/** What a listing shows of one record. */
interface Listed {
  readonly path: ByteString;
  /** The keys of its versions, joined. */
  keys: ByteString;
  bytes: number;
  /**
   * Whether its keys prove nothing: another program has overwritten a version, or a restore could remove one before the
   * watch delivers it.
   */
  mustBeRead: boolean;
  /** The fingerprint of each overwritten key that is not verified yet. */
  overwritten?: Map<ByteString, number>;
  /** Whether the next record needs another page. */
  endsPage: boolean;
}

/** With neither side, it only marks the progress at the end of a page. */
interface Difference {
  readonly path: ByteString;
  readonly local?: Listed | undefined;
  readonly remote?: Listed | undefined;
  /** The number of records since the previous one. */
  readonly records: number;
  readonly endsBatch: boolean;
}

/** Paths from the first, and below the second if there is one. */
type Span = readonly [ByteString, ByteString?];

export interface Hints {
  readonly position: Position;
  readonly verified: Verified;
}

export function pagePace(clock: Clock, timeoutMs: number): Pace {
  return new Pace(clock, timeoutMs, FIRST_PAGE_SIZE, PAGE_SIZE);
}

/** Returns the number of records. */
export async function compare(local: LinkEnd, remote: LinkEnd, { position, verified }: Hints): Promise<number> {
  const counted = { records: 0 };
  const spans: Span[] = position.path === "" ? [[""]] : [[position.path], ["", position.path]];
  for (const span of spans) {
    position.compared(span[0], 0);
    await inBatches(
      local.run.batches,
      differences(list(local, span, verified), list(remote, span, verified), counted),
      (each) => ({
        operations: each.local || each.remote ? 1 : 0,
        bytes: Math.max(each.local?.bytes ?? 0, each.remote?.bytes ?? 0),
        endsBatch: each.endsBatch,
      }),
      async (batch) => {
        await Promise.all([
          copyListed(local, remote, batch, ["local", "remote"], verified),
          copyListed(remote, local, batch, ["remote", "local"], verified),
        ]);
      },
      ({ path, records }) => position.compared(`${path}\x01`, records),
    );
  }
  await Promise.all([position.rewind(), verified.prune()]);
  return counted.records;
}

async function copyListed(
  source: LinkEnd,
  target: LinkEnd,
  batch: readonly Difference[],
  [from, to]: [Side, Side],
  verified: Verified,
): Promise<void> {
  const present = batch.filter((each) => each[from] !== undefined);
  const versions = await copyStored(
    source,
    target,
    present.map((each) => ({ path: each.path, isNew: !each[to] })),
  );
  for (const [at, each] of present.entries()) {
    for (const { key, value } of versions[at] ?? []) {
      const fingerprint = each[from]?.overwritten?.get(key);
      if (fingerprint !== undefined && versionOf(each.path, value).key === key) verified.add(fingerprint);
    }
  }
}

async function* differences(
  locals: AsyncGenerator<Listed, undefined>,
  remotes: AsyncGenerator<Listed, undefined>,
  counted: { records: number },
): AsyncGenerator<Difference> {
  let [{ value: ours }, { value: theirs }] = await Promise.all([locals.next(), remotes.next()]);
  let records = 0;
  for (let first = earlier(ours, theirs); first !== undefined; first = earlier(ours, theirs)) {
    const { path } = first;
    const [here, there] = [ours, theirs].map((each) => (each?.path === path ? each : undefined));
    counted.records += 1;
    records += 1;
    const differs = here?.keys !== there?.keys || here?.mustBeRead || there?.mustBeRead;
    const endsBatch = there?.endsPage === true;
    if (differs || endsBatch) {
      yield differs ? { path, records, endsBatch, local: here, remote: there } : { path, records, endsBatch };
      records = 0;
    }
    if (here !== undefined) ours = (await locals.next()).value;
    if (there !== undefined) theirs = (await remotes.next()).value;
  }
}

function earlier(a: Listed | undefined, b: Listed | undefined): Listed | undefined {
  return a === undefined || (b !== undefined && b.path < a.path) ? b : a;
}

/** Yields the records in the order of their paths. */
async function* list(end: LinkEnd, [start, to]: Span, verified: Verified): AsyncGenerator<Listed, undefined> {
  let current: Listed | undefined;
  for (let [from, isLast] = [start, false]; !isLast;) {
    const keys = to === undefined ? { from: bytesOf(from) } : { from: bytesOf(from), to: bytesOf(to) };
    const watched = Math.max(end.tokens.startRevision, end.tokens.last.revision);
    const { keys: page, isFull } = await end.page((limit, call) =>
      Array.fromAsync(end.site.kv.range(keys, { ...call, keysOnly: true, limit, pageSize: limit })),
    );
    isLast = !isFull;
    if (page.some((entry) => entry.version > 1 && byteString(entry.keyBytes) !== TOKEN))
      await end.run.ctx.race(verified.load());
    const complete: Listed[] = [];
    for (const entry of page) {
      const { keyBytes, version, revision } = entry;
      const key = byteString(keyBytes);
      const parsed = parseKey(key);
      from = `${key}\0`;
      if (parsed === null) {
        if (key !== TOKEN) end.skipUnreadable(key);
        continue;
      }
      if (current !== undefined && current.path !== parsed.path) complete.push(current);
      if (current?.path !== parsed.path)
        current = { path: parsed.path, keys: "", bytes: 0, mustBeRead: false, endsPage: false };
      current.keys += key;
      current.bytes += key.length + parsed.bytes;
      const fingerprint = version > 1 ? fingerprintOf(end, entry) : null;
      const isSuspect = fingerprint !== null && !verified.confirm(fingerprint);
      if (isSuspect) current.overwritten = (current.overwritten ?? new Map()).set(key, fingerprint);
      current.mustBeRead ||= isSuspect || revision > watched;
    }
    const last = complete.at(-1);
    if (last !== undefined) last.endsPage = isFull;
    for (const listed of complete) yield listed;
  }
  if (current !== undefined) yield current;
  return undefined;
}
