// Requires an upgrade step for each line of the latest release's API that the checkout removes or narrows.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { checkOut, LATEST } from "../../test/upgrades/releases.ts";
import { CHANGES } from "../api/changes.mjs";
import { apiProblems, breakingLines } from "../api/compare.mjs";
import { LISTING, listApi, listingOf } from "../api/listing.mjs";

/** Needs the git history. The release is listed anew, so a change of the compiler or of the format changes no line. */
export async function releasedApiProblems(root) {
  const read = (path) => readFileSync(join(root, path), "utf8");
  const released = await listApi(checkOut(LATEST, ["src", "package.json", "tsconfig.json"]));
  const current = await listApi(root);
  return [
    ...(read(LISTING) === listingOf(current) ? [] : [`${LISTING} is stale: run npm run api`]),
    ...apiProblems(breakingLines(released, current), CHANGES, read("CHANGELOG.md")),
  ];
}
