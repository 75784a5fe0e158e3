// The pages that have generated tables.
import { errorTables } from "./errors.mjs";
import { withTables } from "./markdown.mjs";
import { metricTables } from "./metrics.mjs";
import { read } from "./sources.mjs";
import { taskOptionTables } from "./task-options.mjs";
import { versionTables } from "./versions.mjs";
import { warningTables } from "./warnings.mjs";

const TABLES = {
  "docs/jobs/options.md": taskOptionTables,
  "docs/reference/errors.md": errorTables,
  "docs/reference/metrics.md": metricTables,
  "docs/reference/package.md": versionTables,
  "docs/reference/warnings.md": warningTables,
};

export const PAGES = Object.keys(TABLES);

/** Returns the page with its tables made anew from the source. */
export async function regenerated(page) {
  return withTables(read(page), await TABLES[page]());
}
