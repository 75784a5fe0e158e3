import type { Entry, SnapshotMeta, Write } from "../../consensus/engine.ts";

/** The expected state of a group's log after a write, according to the storage interface. */
export interface LogImage {
  readonly base: { readonly index: number; readonly epoch: number };
  /** The contiguous entries after `base`. */
  readonly entries: readonly Entry[];
  readonly state: string | null;
}

export const emptyImage: LogImage = { base: { index: 0, epoch: 0 }, entries: [], state: null };

export function lastOf(image: LogImage): { index: number; epoch: number } {
  return image.entries.at(-1) ?? image.base;
}

/** Applies the rule documented at `Write.snapshot`. */
function applySnapshot(image: LogImage, meta: { index: number; epoch: number }): LogImage {
  const base = { index: meta.index, epoch: meta.epoch };
  if (meta.index <= image.base.index) return image;
  const held = image.entries.find(({ index }) => index === meta.index);
  const entries = held?.epoch === meta.epoch ? image.entries.filter(({ index }) => index > meta.index) : [];
  return { ...image, base, entries };
}

export function applyWrite(image: LogImage, write: Write): LogImage {
  let next = write.snapshot === null ? image : applySnapshot(image, write.snapshot);
  const { truncateFrom } = write;
  if (truncateFrom !== null) next = { ...next, entries: next.entries.filter(({ index }) => index < truncateFrom) };
  const state = write.state === null ? next.state : Buffer.from(write.state).toString();
  return { ...next, entries: [...next.entries, ...write.entries], state };
}

/** Returns the entries that recovery should produce from this image and snapshot. */
export function entriesAfter(image: LogImage, snapshot: SnapshotMeta | null): readonly Entry[] {
  const expected = snapshot === null ? image : applySnapshot(image, snapshot);
  return expected.entries.filter(({ index }) => index > (snapshot?.index ?? 0));
}

export function describeEntries(entries: readonly Entry[]): string {
  return entries
    .map(({ index, epoch, kind, data }) => `${index}.${epoch}.${kind}:${Buffer.from(data).toString("latin1")}`)
    .join("|");
}
