/** Checks that the manual teaches with code. snippets.slow.test.ts runs that code. */
import assert from "node:assert/strict";
import { existsSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import { blocksIn, type Code, codeOn, manual, read, root } from "./page.ts";

const MAX_WORDS_BEFORE_CODE = 160;
/** Pages whose subject is a command or a configuration file, with the language of their first block. */
const OTHER_LANGUAGES = new Map([
  ["docs/jobs/http-clients.md", "nginx"],
  ["docs/services/template.md", "sh"],
  ["docs/workflows/checking-deploys.md", "console"],
]);
/** Reference pages for the features of other pages. */
const REFERENCES = ["details.md", "options.md"];

const pages = manual.filter(
  (page) =>
    /^docs\/(coordination|services|data|jobs|workflows|transactions)\//.test(page) &&
    !REFERENCES.includes(basename(page)),
);

/** A block that the snippets' runner skips must name the test that covers it. */
function isTested({ notRun }: Code): boolean {
  const cited = /\btest\/[\w./-]+/.exec(notRun)?.[0];
  return notRun === "" || (cited !== undefined && existsSync(join(root, cited)));
}

test("every feature's page opens with tested code", () => {
  assert.ok(pages.length > 40, `only ${pages.length} pages were found`);
  for (const page of pages) {
    const [first] = blocksIn(read(page));
    assert.ok(first !== undefined, `${page} has no code`);
    const words = first.prose.replace(/<!--[^]*?-->/g, "").split(/\s+/).length;
    assert.ok(words <= MAX_WORDS_BEFORE_CODE, `${page} has ${words} words before its first code`);
    if (OTHER_LANGUAGES.has(page)) {
      assert.equal(first.language, OTHER_LANGUAGES.get(page), page);
      continue;
    }
    const [code] = codeOn(page);
    assert.ok(code?.source.from === first.from, `the first block of ${page} is not TypeScript or JavaScript`);
    assert.ok(isTested(code), `no test runs the first block of ${page}`);
  }
});

test("the ways to combine tasks are shown in code whose output is checked", () => {
  const checked = pages.flatMap((page) => codeOn(page)).filter(({ notRun, output }) => notRun === "" && output);
  const calls = ["task.spawn(", "task.race(", "task.sleep(", "after: [", ".submitAll(", ".results("];
  assert.deepEqual(
    calls.filter((call) => !checked.some(({ source }) => source.text.includes(call))),
    [],
  );
});
