/** Keeps the README's reading lists for PostgreSQL complete and short. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { read } from "./page.ts";

const LISTS = [
  {
    name: "Workflows on PostgreSQL",
    maxWords: 27_500,
    needed: [
      ...["tutorial", "setup", "orms", "enqueueing", "exactly-once", "operations"].map((name) => `postgres/${name}`),
      ...["tasks", "workers", "schedules", "limits", "labels"].map((name) => `jobs/${name}`),
      ...["steps", "messages", "lifecycle"].map((name) => `workflows/${name}`),
      "data/codecs",
      "start/testing",
      "start/production",
    ],
  },
  {
    name: "Jobs on PostgreSQL",
    maxWords: 15_000,
    needed: [
      ...["tasks", "workers", "schedules", "managing"].map((name) => `jobs/${name}`),
      "postgres/setup",
      "postgres/operations",
      "operations/monitoring",
      "start/connecting",
      "start/production",
    ],
  },
];

/** Counts everything on a page, including code and tables, as `wc -w` does. */
function wordsOn(page: string): number {
  return page.match(/\S+/g)?.length ?? 0;
}

test("code and tables count as words", () => {
  assert.equal(wordsOn(["One [two](a.md)", "```ts", "a b", "```", "| c |"].join("\n")), 9);
});

for (const { name, maxWords, needed } of LISTS) {
  const [list = ""] = new RegExp(`^- \\*\\*${name}:.*(\\n {2}.*)*`, "m").exec(read("README.md")) ?? [];
  const pages = ["README.md", ...Array.from(list.matchAll(/\]\(([^)#]+)/g), ([, page]) => page)];

  test(`the list "${name}" has every page that its reader needs`, () => {
    assert.deepEqual(
      needed.filter((page) => !pages.includes(`docs/${page}.md`)),
      [],
    );
  });

  test(`the list "${name}" and the README have at most ${maxWords} words`, (t) => {
    const counts = pages.map((page) => wordsOn(read(page)));
    const total = counts.reduce((sum, count) => sum + count, 0);
    const table = pages.map((page, at) => `${counts[at]} ${page}`).join("\n");
    t.diagnostic(`${total} words`);
    assert.ok(
      total <= maxWords,
      `the pages have ${total} words: cut what is repeated, and do not split a page to pass\n${table}`,
    );
  });
}
