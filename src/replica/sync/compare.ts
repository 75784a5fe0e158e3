/**
 * Compares all records of two stores by their keys, and copies those that differ in both directions.
 *
 * Each page is read at the latest revision, so no compaction can interrupt it. The caller must already be watching both
 * stores, which covers the records that change meanwhile.
 */
import { byteString, bytesOf } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import { parseKey, TOKEN } from "../layout.ts";
import { inBatches } from "./batches.ts";
import { copy, read } from "./copy.ts";
import type { LinkEnd } from "./link-end.ts";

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
}

interface Difference {
  readonly path: ByteString;
  readonly local: Listed | undefined;
  readonly remote: Listed | undefined;
}

/** Returns the number of records. */
export async function compare(local: LinkEnd, remote: LinkEnd): Promise<number> {
  const counted = { records: 0 };
  await inBatches(
    differences(local, remote, counted),
    (each) => ({ operations: 1, bytes: Math.max(each.local?.bytes ?? 0, each.remote?.bytes ?? 0) }),
    async (batch) => {
      await Promise.all([
        copyListed(local, remote, batch, ["local", "remote"]),
        copyListed(remote, local, batch, ["remote", "local"]),
      ]);
    },
  );
  return counted.records;
}

type Side = "local" | "remote";

async function copyListed(
  source: LinkEnd,
  target: LinkEnd,
  batch: readonly Difference[],
  [from, to]: [Side, Side],
): Promise<void> {
  const present = batch.filter((each) => each[from] !== undefined);
  const versions = await read(
    source,
    present.map(({ path }) => path),
  );
  const incoming = present.map((each, at) => ({ path: each.path, versions: versions[at] ?? [], isNew: !each[to] }));
  await copy(source, target, incoming);
}

async function* differences(local: LinkEnd, remote: LinkEnd, counted: { records: number }): AsyncGenerator<Difference> {
  const [locals, remotes] = [list(local), list(remote)];
  let [{ value: ours }, { value: theirs }] = await Promise.all([locals.next(), remotes.next()]);
  for (let first = earlier(ours, theirs); first !== undefined; first = earlier(ours, theirs)) {
    const { path } = first;
    const [here, there] = [ours, theirs].map((each) => (each?.path === path ? each : undefined));
    counted.records += 1;
    if (here?.keys !== there?.keys || here?.mustBeRead || there?.mustBeRead) yield { path, local: here, remote: there };
    if (here !== undefined) ours = (await locals.next()).value;
    if (there !== undefined) theirs = (await remotes.next()).value;
  }
}

function earlier(a: Listed | undefined, b: Listed | undefined): Listed | undefined {
  return a === undefined || (b !== undefined && b.path < a.path) ? b : a;
}

/** Yields the records in the order of their paths. */
async function* list(end: LinkEnd): AsyncGenerator<Listed, undefined> {
  let current: Listed | undefined;
  for (let [from, isLast] = ["", false]; !isLast; ) {
    const keys = { from: bytesOf(from) };
    const watched = Math.max(end.tokens.startRevision, end.tokens.last.revision);
    const page = await end.request((call) =>
      Array.fromAsync(end.site.kv.range(keys, { ...call, keysOnly: true, limit: PAGE_SIZE, pageSize: PAGE_SIZE })),
    );
    isLast = page.length < PAGE_SIZE;
    for (const { keyBytes, version, revision } of page) {
      const key = byteString(keyBytes);
      const parsed = parseKey(key);
      from = `${key}\0`;
      if (parsed === null) {
        if (key !== TOKEN) end.skipUnreadable(key);
        continue;
      }
      if (current !== undefined && current.path !== parsed.path) yield current;
      if (current?.path !== parsed.path) current = { path: parsed.path, keys: "", bytes: 0, mustBeRead: false };
      current.keys += key;
      current.bytes += key.length + parsed.bytes;
      current.mustBeRead ||= version > 1 || revision > watched;
    }
  }
  if (current !== undefined) yield current;
  return undefined;
}
