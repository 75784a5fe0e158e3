// The lines of the latest release's API that are gone or changed, and the new lines that require something. A release
// empties this list. `npm run release:check` prints the lines that are missing here.

/**
 * `upgradeStep` quotes the changelog's text under "Before you upgrade". A line that was only widened or reworded has
 * `compatible` instead, which says why no documented program breaks.
 *
 * @type {readonly ({ lines: readonly string[] } & ({ upgradeStep: string } | { compatible: string }))[]}
 */
export const CHANGES = [
  {
    lines: ["api TransactionTarget.joinTransaction(stagingFor: (store: Store) => Staging): Handle"],
    compatible: "Only tx.on() calls it, and an implementation may ignore the added arguments.",
  },
];
