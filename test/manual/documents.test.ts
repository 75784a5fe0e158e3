/** Checks that the documentation's references exist: the tests cited for each guarantee, links' targets and options. */
import assert from "node:assert/strict";
import { existsSync, globSync, statSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { test } from "node:test";
import * as releases from "../upgrades/releases.ts";
import { manual, read, root } from "./page.ts";

test("every guarantee cites test files that exist", () => {
  const page = read("test/README.md");
  const paths = [...page.matchAll(/`((?:src|test|docs)\/[^`]+)`/g)].map(([, path]) => path ?? "");
  assert.ok(paths.length > 50, `only ${paths.length} files are named`);
  assert.deepEqual(
    paths.filter((path) => !existsSync(join(root, path))),
    [],
    "these files do not exist",
  );
  const tables = page.split(/\n\n/).filter((part) => part.startsWith("|") && part.includes("tested in"));
  assert.ok(tables.length >= 6, `only ${tables.length} tables name tests`);
  for (const row of tables.flatMap((table) => table.trim().split("\n").slice(2))) {
    assert.match(row, /`(src|test)\/[^`]+`[^|]*\|$/, `a claim without a test: ${row}`);
  }
});

test("every relative link points to an existing file and anchor", () => {
  const pages = globSync(["*.md", "{changelog,docs,examples}/**/*.md", "{bench,test,test/simulation/mutation}/*.md"], {
    cwd: root,
  });
  assert.ok(pages.length > 20, `only ${pages.length} pages were found`);
  const broken: string[] = [];
  for (const page of pages) {
    for (const [, target = ""] of withoutCode(read(page)).matchAll(/\]\(([^)\s]+)\)/g)) {
      if (/^[a-z]+:/.test(target)) continue;
      const [path = "", anchor] = target.split("#");
      const file = path === "" ? page : normalize(join(dirname(page), path));
      const exists = existsSync(join(root, file));
      const isPage = exists && statSync(join(root, file)).isFile();
      if (!exists || (anchor !== undefined && isPage && !anchorsOf(read(file)).has(anchor))) {
        broken.push(`${page}: ${target}`);
      }
    }
  }
  assert.deepEqual(broken, []);
});

test("the index links to every page, and every primitive appears in the manual", () => {
  const index = read("docs/README.md");
  const pages = manual.filter((page) => page.startsWith("docs/")).map((page) => page.slice("docs/".length));
  assert.deepEqual(
    pages.filter((page) => page !== "README.md" && !index.includes(`](${page})`)),
    [],
  );
  const methods = /^ {2}(\w+)\(.*\): (?!Promise|AsyncIterable|Guard)\w+/gm;
  const recipes = [...read("src/api/quorate.ts").matchAll(methods)].map(([, name]) => name ?? "");
  assert.ok(recipes.length > 15, `only ${recipes.length} recipes were found`);
  const all = pages.map((page) => read(`docs/${page}`)).join("\n");
  const missing = recipes.filter((name) => !all.includes(`.${name}(`));
  assert.deepEqual(missing, [], "these recipes do not appear in the manual");
});

test("the index of the examples links to every program, or to the folder that has it", () => {
  const index = read("examples/README.md");
  const entries = globSync(["*", "{frameworks,recipes,workflows}/*"], { cwd: join(root, "examples") })
    .map((path) => path.replaceAll("\\", "/"))
    .filter((path) => path !== "README.md" && !path.endsWith(".d.ts"));
  assert.ok(entries.length > 50, `only ${entries.length} examples were found`);
  assert.deepEqual(
    entries.filter((path) => !index.includes(`](${path})`) && !index.includes(`](${path}/`)),
    [],
  );
});

test("each ratio in the README is the quotient of its row, whose figures are on the performance page", () => {
  const measured = rowsOf(read("docs/reference/performance.md")).map((row) => row.flatMap((cell) => cell.split(", ")));
  const [, speed] = /^## Speed$(.*?)^## /ms.exec(read("README.md"));
  const rows = rowsOf(speed).slice(2);
  assert.ok(rows.some((row) => row.at(-1) === "slower") && rows.some((row) => row.at(-1) === "faster"));
  for (const [workload, , peer, ours, theirs, ratio] of rows) {
    const quotient = Number(ours.replaceAll(",", "")) / Number(theirs.replaceAll(",", ""));
    assert.equal(Number(ratio), Number(quotient.toPrecision(2)), workload);
    // A table with a row for each library has the peer's figure in the peer's own row.
    const hasOurs = measured.filter((row) => row.includes(ours));
    const ofPeer = hasOurs.length === 0 ? [] : measured.filter(([library]) => library === peer);
    assert.ok(
      [...hasOurs, ...ofPeer].some((row) => row.includes(theirs)),
      `the performance page lacks ${ours} and ${theirs}`,
    );
  }
});

test("the page on upgrading names the commit of each release", () => {
  const page = read("docs/operations/upgrading.md");
  const listed = Object.entries(releases).filter(([name]) => /^V\d+_\d+$/.test(name));
  assert.ok(listed.length >= 13, `only ${listed.length} releases were found`);
  const entries = listed.map(([name, commits]) => `${name.slice(1).replace("_", ".")} \`${commits.at(-1)}\``);
  assert.deepEqual(
    entries.filter((entry) => !page.includes(entry)),
    [],
  );
});

/** Returns the cells of every table row. */
function rowsOf(page: string): string[][] {
  return Array.from(page.matchAll(/^\|(.*)\|$/gm), ([, row]) => row.split("|").map((cell) => cell.trim()));
}

function withoutCode(page: string): string {
  return page.replace(/```[\s\S]*?```/g, "").replace(/`[^`\n]*`/g, "");
}

/** Returns the anchors that GitHub generates from the page's headings. */
function anchorsOf(page: string): Set<string> {
  const headings = page.replace(/```[\s\S]*?```/g, "").matchAll(/^#+ (.*)$/gm);
  return new Set(
    [...headings].map(([, heading = ""]) =>
      heading
        .toLowerCase()
        .replace(/[^\p{L}\p{N} _-]/gu, "")
        .replaceAll(" ", "-"),
    ),
  );
}
