/** Like differential.test.ts, but with every edge case of every call. */
import { compareWithReleases } from "./differential/compare.ts";

await compareWithReleases(Infinity);
