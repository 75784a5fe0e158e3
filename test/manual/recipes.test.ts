/** Keeps the recipes short, and each over a program that snippets.slow.test.ts runs, or a test of its own. */
import assert from "node:assert/strict";
import { basename } from "node:path";
import { test } from "node:test";
import { codeOn, manual, read } from "./page.ts";

const MAX_WORDS = 300;
const INDEX = "docs/recipes/README.md";
const recipes = manual.filter((page) => page.startsWith("docs/recipes/") && page !== INDEX);

test("the README leads to the recipes, whose index lists each", () => {
  assert.ok(read("README.md").includes(`](${INDEX})`));
  const listed = Array.from(read(INDEX).matchAll(/^\| \[.*?\]\(([\w-]+\.md)\)/gm), ([, page]) => page);
  assert.ok(listed.length >= 9, `only ${listed.length} recipes are listed`);
  assert.deepEqual(new Set(listed), new Set(recipes.map((page) => basename(page))));
});

for (const page of recipes) {
  test(`${page} has a whole program with its output, and under ${MAX_WORDS} words of prose`, () => {
    const [{ before, after, notRun, output }] = codeOn(page);
    assert.equal(before + after, "", "a reader must be able to run the program as it is shown");
    if (notRun === "") assert.notEqual(output, null);
    else {
      assert.ok(read(/test\/\S+/.exec(notRun)[0]).includes(`RecipeProject("${page}"`), "no test runs the program");
      assert.ok(codeOn(page).some((code) => code.output !== null));
    }
    const words = read(page)
      .replace(/```[^]*?```/g, "")
      .match(/\S*\w\S*/g);
    assert.ok(words.length < MAX_WORDS, `it has ${words.length} words`);
  });
}
