/** As differential.test.ts, with every edge case of every call. */
import { compareWithReleases } from "./differential/compare.ts";

await compareWithReleases(Infinity);
