/** Runs the deployment of a seed on two versions, and repeats a difference until noise is an unlikely cause. */
import { seeded } from "../../support/seeded.ts";
import { V0_7 } from "../releases.ts";
import type { Kind } from "./kinds.ts";
import { type Outcome, type Regression, regressions } from "./outcome.ts";
import { TREE, type Version } from "./version.ts";

/** A regression must show in the same measure in each of this many runs of both versions. */
const ROUNDS = 4;

export interface Comparison {
  readonly deployment: object;
  /** If the older version has failed, the seed shows nothing. */
  readonly olderFailure: string | null;
  readonly regressions: readonly Regression[];
}

export async function compare(kind: Kind, seed: number, older: Version, newer: Version): Promise<Comparison> {
  const random = seeded(seed);
  const drawn = kind.draw(random);
  // Only the releases up to 0.10 have this option. It is always drawn, so that a seed's other draws stay the same.
  const recommended = older.name === V0_7[0] ? "0.7" : "0.8";
  const drawnDefaults = random.pick([undefined, recommended, recommended]);
  const defaults = newer.name === TREE ? undefined : drawnDefaults;
  // The fault is drawn last, so that a new one leaves the rest of each seed's deployment as it is.
  const deployment = { defaults, ...drawn, ...kind.drawFault?.(random, drawn) };
  const run = (version: Version, round: number): Promise<Outcome> =>
    kind.run(version, deployment, round).catch((error) => ({ failure: String(error.stack) }));

  let repeated: Regression[] = [];
  for (let round = 1; round === 1 || (repeated.length > 0 && round <= ROUNDS); round++) {
    const before = await run(older, round);
    if (before.failure !== null) return { deployment, olderFailure: before.failure, regressions: [] };
    const found = regressions(before, await run(newer, round));
    repeated = round === 1 ? found : repeated.filter(({ measure }) => found.some((one) => one.measure === measure));
  }
  return { deployment, olderFailure: null, regressions: repeated };
}
