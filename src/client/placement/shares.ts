/**
 * Divides partitions into shares that differ by at most one. Each member keeps as many of its partitions as its share
 * allows. The result stays the same while the members release and claim what it gives them.
 *
 * @param members in an order that all callers agree on
 * @param owners the current owner of each partition, if any
 * @returns the member that should own each partition
 */
export function balanceShares(
  members: readonly string[],
  owners: readonly (string | undefined)[],
): readonly (string | undefined)[] {
  const held = new Map(members.map((id) => [id, [] as number[]]));
  const free: number[] = [];
  for (const [partition, owner] of owners.entries()) (held.get(owner ?? "") ?? free).push(partition);

  const smallShare = Math.floor(owners.length / held.size);
  // The larger shares go to members that already hold that many partitions.
  const ranked = [...held].sort(([, a], [, b]) => Number(b.length > smallShare) - Number(a.length > smallShare));
  const shareAt = (rank: number): number => smallShare + (rank < owners.length % held.size ? 1 : 0);
  for (const [rank, [, partitions]] of ranked.entries()) free.push(...partitions.splice(shareAt(rank)));
  free.sort((a, b) => a - b);
  const assigned = owners.map((): string | undefined => undefined);
  for (const [rank, [id, partitions]] of ranked.entries()) {
    for (const partition of [...partitions, ...free.splice(0, shareAt(rank) - partitions.length)])
      assigned[partition] = id;
  }
  return assigned;
}
