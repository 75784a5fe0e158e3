/** The configuration reference is generated from the flags, so its test cannot notice a changed default. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { flags } from "../../src/cli/serve/flags.ts";
import { checkOut, missingHistory, releases } from "./releases.ts";

for (const release of releases()) {
  test(`the server's flags have the defaults of ${release}`, { skip: missingHistory(release) }, async () => {
    const released = await import(join(checkOut(release, ["package.json", "src"]), "src/cli/serve/flags.ts"));
    const defaultsOf = (all) => Object.fromEntries(all.map(({ name, fallback }) => [name, fallback]));
    assert.partialDeepStrictEqual(defaultsOf(flags), defaultsOf(released.flags));
  });
}
