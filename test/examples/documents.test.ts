/** Checks that the documentation's references exist: the tests cited for each guarantee, and the targets of links. */
import assert from "node:assert/strict";
import { existsSync, globSync, statSync } from "node:fs";
import { dirname, join, normalize } from "node:path";
import { test } from "node:test";
import { read, root } from "./page.ts";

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
  const pages = globSync(["*.md", "docs/**/*.md", "bench/*.md", "test/*.md", "test/mutation/*.md"], { cwd: root });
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

test("the guide's index links to every page, and every primitive appears in the guide", () => {
  const index = read("docs/guide/README.md");
  const pages = globSync("docs/guide/*.md", { cwd: root }).map((page) => page.slice("docs/guide/".length));
  assert.deepEqual(
    pages.filter((page) => page !== "README.md" && !index.includes(`](${page})`)),
    [],
  );
  const methods = /^ {2}(\w+)\(.*\): (?!Promise|AsyncIterable|Guard)\w+/gm;
  const recipes = [...read("src/client/api/quorate.ts").matchAll(methods)].map(([, name]) => name ?? "");
  assert.ok(recipes.length > 15, `only ${recipes.length} recipes were found`);
  const all = pages.map((page) => read(`docs/guide/${page}`)).join("\n");
  const missing = recipes.filter((name) => !all.includes(`.${name}(`));
  assert.deepEqual(missing, [], "these recipes do not appear in the guide");
});

test("the README's throughput ratios are those of the performance page", () => {
  const rows = read("docs/performance.md").split("\n");
  const figures = (label: string): number[] => {
    const row = rows.find((line) => line.startsWith(`| ${label}`));
    assert.ok(row, `the performance page has no row "${label}"`);
    return row.replaceAll(",", "").split("|").slice(2, -1).map(Number);
  };
  const ratio = (label: string) => figures(label).at(-1);
  const [quorate, bullmq, , graphile, pgBoss] = figures("Empty handlers");
  const first = rows.findIndex((line) => line.startsWith("| Puts of 256 B"));
  const range = (column: number): string => {
    const ratios = rows.slice(first, rows.indexOf("", first)).map((line) => Number(line.split("|")[column]));
    return `${Math.min(...ratios).toFixed(1)} to ${Math.max(...ratios).toFixed(1)}`;
  };
  for (const claim of [
    `${range(4)} times the throughput when warm and ${range(5)} when fresh`,
    `${(quorate / graphile).toFixed(1)} times as fast as with graphile-worker`,
    `single submits ${ratio("Single submits, 32")} times`,
    `${ratio("Uncontended lock, embedded")} times as fast embedded`,
    `${ratio("The same, three members")} times on three members (${ratio("One lock")} under contention)`,
    `${(quorate / bullmq).toFixed(1)} times as fast as with BullMQ`,
    `${(quorate / pgBoss).toFixed(1)} times as fast as with pg-boss`,
  ]) {
    assert.ok(read("README.md").includes(claim), `the README should say "${claim}"`);
  }
});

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
