/**
 * Computes a maximum bipartite matching with H. W. Kuhn's augmenting path algorithm.
 *
 * @returns for each element of `left`, its match in `right`, or null if it is unmatched
 */
export function maximumMatching<Left, Right>(
  left: readonly Left[],
  right: readonly Right[],
  fits: (left: Left, right: Right) => boolean,
): (Right | null)[] {
  const partners: (number | null)[] = right.map(() => null);
  const options = left.map((one) => right.flatMap((other, at) => (fits(one, other) ? [at] : [])));
  const augment = (one: number, tried: Set<number>): boolean =>
    (options[one] ?? []).some((other) => {
      if (tried.has(other)) return false;
      tried.add(other);
      const holder = partners[other] ?? null;
      if (holder !== null && !augment(holder, tried)) return false;
      partners[other] = one;
      return true;
    });
  for (const one of left.keys()) augment(one, new Set());
  return left.map((_, one) => right[partners.indexOf(one)] ?? null);
}
