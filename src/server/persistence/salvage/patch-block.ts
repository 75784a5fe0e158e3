/**
 * Restores a damaged snapshot block from another member's snapshot. Members take snapshots at different entries, so the
 * same records are at different offsets, and some of the differences are real. The block's checksum shows which
 * difference is the damage.
 */

/** The two snapshots are aligned by searching the donor for parts of the block that have this many bytes. */
const ANCHOR_BYTES = 64;
/** Differences that are separated by fewer than this many equal bytes count as one. */
const GAP_BYTES = 16;
/**
 * The number of attempts is limited, because each has a 1 in 4 billion chance of passing the 32-bit checksum by
 * accident.
 */
const MAX_ATTEMPTS = 4096;

/**
 * Returns the block with one range replaced by the donor's bytes, or null if no range makes it valid within
 * `MAX_ATTEMPTS` attempts.
 * @param donor a part of the other snapshot's content
 * @param expectedAt where the block would start in `donor` if both snapshots were equal
 */
export function patchBlock(
  block: Buffer,
  donor: Buffer,
  expectedAt: number,
  isValid: (patched: Buffer) => boolean,
): Buffer | null {
  let attempts = 0;
  for (const shift of alignments(block, donor, expectedAt)) {
    for (const [from, to] of differences(block, donor, shift)) {
      if (++attempts > MAX_ATTEMPTS) return null;
      const patched = Buffer.from(block);
      donor.copy(patched, from, shift + from, shift + to);
      if (isValid(patched)) return patched;
    }
  }
  return null;
}

/**
 * Returns the candidate offsets of the block in `donor`. The offset at which the most `ANCHOR_BYTES`-sized parts of the
 * block match comes first.
 */
function alignments(block: Buffer, donor: Buffer, expectedAt: number): number[] {
  const matches = new Map([[expectedAt, 0]]);
  for (let at = 0; at + ANCHOR_BYTES <= block.length; at += ANCHOR_BYTES) {
    const anchor = block.subarray(at, at + ANCHOR_BYTES);
    const fits = (shift: number): boolean =>
      shift + at >= 0 && anchor.equals(donor.subarray(shift + at, shift + at + ANCHOR_BYTES));
    const known = [...matches.keys()].filter(fits);
    const found = known.length > 0 ? -1 : donor.indexOf(anchor);
    for (const shift of found < 0 ? known : [found - at]) matches.set(shift, (matches.get(shift) ?? 0) + 1);
  }
  return [...matches].sort(([, a], [, b]) => b - a).map(([shift]) => shift);
}

/**
 * Yields the ranges of the block to try replacing: its whole overlap with the donor, each difference, and each
 * differing byte of a short difference.
 */
function* differences(block: Buffer, donor: Buffer, shift: number): Generator<readonly [number, number]> {
  const start = Math.max(0, -shift);
  const end = Math.min(block.length, donor.length - shift);
  if (start >= end) return;
  yield [start, end];
  const differs = (at: number): boolean => block[at] !== donor[shift + at];
  for (let from = start; from < end; from++) {
    if (!differs(from)) continue;
    let to = from + 1;
    for (let at = to; at < Math.min(end, to + GAP_BYTES); at++) if (differs(at)) to = at + 1;
    yield [from, to];
    if (to - from > 1 && to - from <= ANCHOR_BYTES)
      for (let at = from; at < to; at++) if (differs(at)) yield [at, at + 1];
    from = to;
  }
}
