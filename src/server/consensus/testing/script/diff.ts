/** Computes a line diff between a scenario's recorded output and its actual output. */

/** The number of unchanged lines shown around each difference. */
const contextLines = 2;

/** Formats the diff, with `-` for missing recorded lines and `+` for new lines. Returns null if the lists are equal. */
export function describeDifference(recorded: readonly string[], actual: readonly string[]): string | null {
  const diff = align(recorded, actual);
  if (diff.every(({ prefix }) => prefix === " ")) return null;
  const lines: string[] = [];
  let skipped = 0;
  for (const [i, { prefix, line }] of diff.entries()) {
    const isNearChange = diff
      .slice(Math.max(0, i - contextLines), i + contextLines + 1)
      .some((each) => each.prefix !== " ");
    if (!isNearChange) {
      skipped++;
      continue;
    }
    if (skipped > 0) lines.push(`      ... ${skipped} unchanged`);
    skipped = 0;
    lines.push(`    ${prefix} ${line}`);
  }
  if (skipped > 0) lines.push(`      ... ${skipped} unchanged`);
  return lines.join("\n");
}

interface DiffLine {
  readonly prefix: " " | "-" | "+";
  readonly line: string;
}

/** Aligns the lists along a longest common subsequence. `lengths[i][j]` is its length for `a[i..]` and `b[j..]`. */
function align(a: readonly string[], b: readonly string[]): DiffLine[] {
  const lengths = Array.from({ length: a.length + 1 }, () => Array.from({ length: b.length + 1 }, () => 0));
  const lengthAt = (i: number, j: number): number => lengths[i]?.[j] ?? 0;
  for (let i = a.length - 1; i >= 0; i--) {
    for (let j = b.length - 1; j >= 0; j--) {
      const row = lengths[i] as number[];
      row[j] = a[i] === b[j] ? lengthAt(i + 1, j + 1) + 1 : Math.max(lengthAt(i + 1, j), lengthAt(i, j + 1));
    }
  }
  const diff: DiffLine[] = [];
  let [i, j] = [0, 0];
  while (i < a.length || j < b.length) {
    if (i < a.length && j < b.length && a[i] === b[j]) {
      diff.push({ prefix: " ", line: a[i++] as string });
      j++;
    } else if (i < a.length && (j === b.length || lengthAt(i + 1, j) >= lengthAt(i, j + 1))) {
      diff.push({ prefix: "-", line: a[i++] as string });
    } else {
      diff.push({ prefix: "+", line: b[j++] as string });
    }
  }
  return diff;
}
