import assert from "node:assert/strict";
import { test } from "node:test";
import { read, root } from "../tables/sources.mjs";
import { LISTING, listApi, listingOf } from "./listing.mjs";

const lines = await listApi(root);

test(`${LISTING} matches the source; if not, run \`npm run api\``, () => {
  const [committed, generated] = [read(LISTING), listingOf(lines)].map((text) => new Set(text.split("\n")));
  assert.deepEqual([...committed.symmetricDifference(generated)], []);
});

test("the listing has exports, options, methods, commands, flags and codes, but no internal members", () => {
  const expected = [
    "export quorate connect",
    "export quorate/core type TaskOptions",
    "api TaskOptions.attempts?: number",
    "api TaskHandle.cancel(",
    "command quorate task cancel",
    "flag quorate task cancel --all",
    "flag (client) --endpoints VALUE",
    "flag quorate serve --data-dir",
    "error FENCED",
    "warning QUORATE_RETRY_REFUSED",
  ];
  assert.deepEqual(
    expected.filter((start) => !lines.some((line) => line.startsWith(start))),
    [],
  );
  assert.deepEqual(
    lines.filter((line) => /^api \w+\.(forwardingSource|childType|#)/.test(line) || line.includes(root)),
    [],
  );
});
