/** A call that did its job on a release has the same effect today. Tries a seeded sample of edge-case arguments. */
import { compareWithReleases } from "./differential/compare.ts";

await compareWithReleases(2);
