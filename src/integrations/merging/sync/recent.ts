/**
 * Copies what each store has gained between the link's position and the start of its watch, oldest first. It lists keys
 * by their revision, so it needs no history, and works after any compaction.
 */
import { type ByteString, type RangeRequest, SortOrder, SortTarget } from "../../../shared/wire/kv.ts";
import { parseKey, pathOf } from "../layout.ts";
import { type ListedKey, MAX_OPERATIONS } from "../site.ts";
import { type Cost, inBatches } from "./batches.ts";
import { FIRST_PAGE_SIZE } from "./compare.ts";
import { copyStored, inHalves } from "./copy.ts";
import type { Feed } from "./feed.ts";
import type { LinkEnd } from "./link-end.ts";
import type { Position, Side } from "./position.ts";

const SIDES: readonly Side[] = ["local", "remote"];
const OLDEST_FIRST = { sortTarget: SortTarget.mod, sortOrder: SortOrder.ascend };
const NEWEST_FIRST = { sortTarget: SortTarget.mod, sortOrder: SortOrder.descend };

/** A listed key. It costs no operation if the target has it. */
interface Change extends Cost {
  readonly path: ByteString;
  readonly isNew: boolean;
  /** No later change has this revision or a lower one. */
  readonly completes: number;
}

interface Page {
  readonly keys: readonly ListedKey[];
  /** The lowest revision that a later page can have. */
  readonly next: number;
}

/** Afterwards, the feeds advance the position. */
export async function copyRecent(feeds: Record<Side, Feed>, position: Position): Promise<void> {
  const follow = (side: Side): void => feeds[side].reportTo((revision, keys) => position.copied(side, revision, keys));
  // A comparison of one page is as quick.
  if (SIDES.every((side) => feeds[side].source.atStart.keys < FIRST_PAGE_SIZE)) return SIDES.forEach(follow);
  await position.load(feeds.local.source.run.ctx);
  const unknown = SIDES.filter((side) => position.revisions[side] > feeds[side].source.tokens.startRevision);
  await Promise.all(unknown.map(async (side) => position.copied(side, await guess(feeds[side]), 0)));
  if (unknown.length > 0) void position.save();
  await Promise.all(
    SIDES.map(async (side) => {
      const { source, target } = feeds[side];
      await inBatches(
        source.run.batches,
        changes(source, target, position.revisions[side] + 1),
        (change) => change,
        async (batch) => {
          // A transaction may write a key only once.
          const missing = new Map(batch.flatMap((change) => (change.operations > 0 ? [[change.path, change]] : [])));
          await copyStored(source, target, Array.from(missing.values()));
        },
        ({ completes }) => position.copied(side, completes, 1),
      );
      follow(side);
    }),
  );
}

/** If a store's position is unknown, or from before a restore, one page of its newest keys counts as recent. */
async function guess({ source, target }: Feed): Promise<number> {
  // If a store is empty, all that the comparison lists is new.
  if (source.atStart.keys === 0 || target.atStart.keys === 0) return source.tokens.startRevision;
  const { keys } = await list(source, { ...NEWEST_FIRST, maxModRevision: source.tokens.startRevision });
  return (keys.at(-1)?.revision ?? 1) - 1;
}

async function* changes(source: LinkEnd, target: LinkEnd, first: number): AsyncGenerator<Change> {
  for await (const { keys, next } of pages(source, first)) {
    for (let at = 0; at < keys.length;) {
      const part = keys.slice(at, at + Math.min(target.pages.limit, MAX_OPERATIONS));
      const stored = await inHalves(
        part.map(({ key }) => pathOf(key)),
        (paths) => target.pages.measure(paths.length, () => target.request((call) => target.site.keysOf(paths, call))),
      );
      for (const [index, { key }] of part.entries()) {
        const theirs = stored[index] ?? [];
        // The comparison reports a foreign key.
        const isMissing = parseKey(key) !== null && !theirs.includes(key);
        yield {
          path: pathOf(key),
          isNew: theirs.length === 0,
          completes: (keys[++at]?.revision ?? next) - 1,
          operations: Number(isMissing),
          bytes: isMissing ? Math.max(bytesOfVersions([key]), bytesOfVersions(theirs)) : 0,
          endsBatch: index === part.length - 1,
        };
      }
    }
  }
}

function bytesOfVersions(keys: readonly ByteString[]): number {
  return keys.reduce((sum, key) => sum + key.length + (parseKey(key)?.bytes ?? 0), 0);
}

async function* pages(source: LinkEnd, first: number): AsyncGenerator<Page> {
  // Every write replaces the token, so a store with nothing new needs no request.
  const last = Math.min(source.tokens.startRevision, source.tokens.last.revision);
  for (let next = first; next <= last;) {
    const { keys, isFull } = await list(source, { ...OLDEST_FIRST, minModRevision: next, maxModRevision: last });
    // A full page may lack keys of its last revision.
    next = isFull ? (keys.at(-1)?.revision ?? last) : last + 1;
    if (keys[0]?.revision === next) yield* pagesOfRevision(source, next++);
    else yield { keys: keys.filter(({ revision }) => revision < next), next };
  }
}

async function* pagesOfRevision(source: LinkEnd, revision: number): AsyncGenerator<Page> {
  for (let from = ""; ;) {
    const { keys, isFull } = await list(source, { minModRevision: revision, maxModRevision: revision }, from);
    yield { keys, next: isFull ? revision : revision + 1 };
    if (!isFull) return;
    from = `${keys.at(-1)?.key}\0`;
  }
}

async function list(
  end: LinkEnd,
  filter: Partial<RangeRequest>,
  from: ByteString = "",
): Promise<{ readonly keys: ListedKey[]; readonly isFull: boolean }> {
  return await end.page((limit, call) => end.site.list(from, { ...filter, limit }, call));
}
