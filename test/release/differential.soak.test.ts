/** Like differential.test.ts, but with every edge case of every call. */
import { compareCalls } from "./differential/compare.ts";
import { loadVersions } from "./differential/versions.ts";

compareCalls(await loadVersions(), Infinity);
