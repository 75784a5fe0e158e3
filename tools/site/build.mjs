// `npm run docs`: builds the manual (VitePress) and the API reference (TypeDoc) into tools/site/dist, which is not in
// Git. Fails if a page is missing from the sidebar, or if a link, an anchor or an image in the result is dead.
import { spawnSync } from "node:child_process";
import { cpSync, readFileSync, renameSync, rmSync } from "node:fs";
import { join, relative } from "node:path";
import { build } from "vitepress";
import { API_INDEX, withExports } from "./api-index.mjs";
import { CONTENTS } from "./contents.mjs";
import { checkLinks } from "./links.mjs";
import { collectContent, writeContent } from "./pages.mjs";
import { API_PATH, outputDirectory, pagesDirectory, repository, siteRoot } from "./paths.mjs";
import { buildSidebar } from "./sidebar.mjs";

const content = collectContent(repository, CONTENTS);
exitOn([...content.problems, ...buildSidebar(CONTENTS, content).problems]);

// VitePress empties the output directory, so TypeDoc writes elsewhere.
const apiDirectory = join(siteRoot, ".api");
rmSync(apiDirectory, { recursive: true, force: true });
const typedoc = spawnSync(process.execPath, [join(repository, "tools", "api.mjs"), "--site", apiDirectory], {
  stdio: "inherit",
});
if (typedoc.status !== 0) exitOn(["the API reference has problems: see above"]);
const entries = JSON.parse(readFileSync(join(apiDirectory, "exports.json"), "utf8"));
content.documents.set(API_INDEX, withExports(content.documents.get(API_INDEX), entries));

writeContent(repository, content, pagesDirectory);
cpSync(join(siteRoot, "logo.svg"), join(pagesDirectory, "public", "logo.svg"));
await build(siteRoot);
renameSync(apiDirectory, join(outputDirectory, API_PATH));

const { problems, pages, links } = checkLinks(outputDirectory);
exitOn(problems);
console.log(`docs: ${pages} pages in ${relative(repository, outputDirectory)}, ${links} links checked, 0 problems`);
console.log("To view the site, run: npm run docs:serve");

function exitOn(problems) {
  if (problems.length === 0) return;
  for (const problem of problems) console.error(problem);
  console.error(`docs: ${problems.length} ${problems.length === 1 ? "problem" : "problems"}`);
  process.exit(1);
}
