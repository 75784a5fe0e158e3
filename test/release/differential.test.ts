/**
 * Checks that a call that worked in a release has the same effect in the current code, for a seeded sample of edge-case
 * arguments.
 */
import { compareWithReleases } from "./differential/compare.ts";

await compareWithReleases(2);
