import assert from "node:assert/strict";
import { test } from "node:test";
import { withTables } from "./markdown.mjs";
import { PAGES, regenerated } from "./pages.mjs";
import { describedCodes, read } from "./sources.mjs";
import { optionsOf } from "./task-options.mjs";

for (const page of PAGES) {
  test(`the tables of ${page} match the source; if not, edit the source and run \`npm run docs:tables\``, async () => {
    assert.deepEqual(read(page).split("\n"), (await regenerated(page)).split("\n"));
  });
}

test("only a marked table is replaced, and each generated table needs its place", () => {
  const page = (cell) => `# A\n\n| a |\n\n## B\n\n<!-- generated: npm run docs:tables -->\n\n| ${cell} |\n\nText.\n`;
  assert.equal(withTables(page("old"), new Map([["B", "| $& |\n"]])), page("$&"));
  assert.throws(() => withTables(page("old"), new Map()), /no table for the heading "B"/);
  assert.throws(() => withTables("# A\n", new Map([["B", ""]])), /needs the heading "B"/);
});

test("a code needs a description of its own, and is listed once", () => {
  const first = '  // ## Part\n  // One,\n  // two.\n  | "A"\n';
  assert.deepEqual(describedCodes(first).get("Part"), [{ heading: "Part", code: "A", text: "One, two." }]);
  assert.throws(() => describedCodes(`${first}  | "B";`), /B needs a comment/);
  assert.throws(() => describedCodes(first + first), /A is listed twice/);
});

test("an option's default comes from its doc comment, and one that cannot be read is refused", () => {
  const options = (comment) => optionsOf(`export interface A {\n  ${comment}\n  readonly a?: number;\n}\n`, "A");
  assert.deepEqual(options("/**\n   * A; default: 1.5 or\n   * `b`. More.\n   */"), [
    { name: "a", fallback: "1.5 or `b`" },
  ]);
  assert.deepEqual(options("/** A. */"), [{ name: "a", fallback: "none" }]);
  assert.throws(() => options("/** By default, 5. */"), /doc comment of a/);
});
