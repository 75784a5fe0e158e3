// Measures bundle sizes and the number of dependencies, and compares them with the documentation.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { gzipSync } from "node:zlib";
import { requireTool, root } from "./project.mjs";

const PAGE = "docs/reference/package.md";
/** The allowed relative error of a documented number. */
const TOLERANCE = 0.1;
const { build } = requireTool("esbuild");

/**
 * @param {string} project a directory in which only the package is installed
 * @returns {Promise<Record<string, number>>} bundle sizes in kilobytes (1000 bytes), and dependency counts
 */
export async function measureSizes(project) {
  const connect = await bundleSize(project, 'export { connect } from "quorate";', "node");
  const core = await bundleSize(project, 'export { Quorate } from "quorate/core";', "browser");
  const { dependencies } = JSON.parse(readFileSync(join(project, "node_modules", "quorate", "package.json"), "utf8"));
  const { packages } = JSON.parse(readFileSync(join(project, "package-lock.json"), "utf8"));
  return {
    "connect minified": connect.minified,
    "connect gzipped": connect.gzipped,
    "core minified": core.minified,
    "core gzipped": core.gzipped,
    "direct dependencies": Object.keys(dependencies).length,
    // Excludes the project and the package itself.
    "total dependencies": Object.keys(packages).filter((path) => path !== "").length - 1,
  };
}

/**
 * Throws if a number in the documentation differs from its measured value by more than `TOLERANCE`.
 * @param {Record<string, number>} sizes the result of `measureSizes`
 */
export function compareWithDocs(sizes) {
  const page = readFileSync(join(root, PAGE), "utf8");
  const row = (label) => {
    const found = page.match(new RegExp(`^\\| ${label} \\| (.*) \\|$`, "m"));
    assert.ok(found !== null, `${PAGE} has no row "${label}" in its table of sizes`);
    return [...found[1].matchAll(/[0-9]+/g)].map(Number);
  };
  const [connect, connectGzipped] = row('`import \\{ connect \\} from "quorate"`');
  const [core, coreGzipped] = row('`import \\{ Quorate \\} from "quorate/core"`');
  const [direct, all] =
    page
      .match(/(\d+) direct dependencies, and (\d+) in total/)
      ?.slice(1)
      .map(Number) ?? [];
  const documented = [connect, connectGzipped, core, coreGzipped, direct, all];
  const wrong = Object.entries(sizes)
    .map(([name, actual], index) => ({ name, actual, documented: documented[index] }))
    .filter(({ actual, documented }) => !(Math.abs(actual - documented) <= TOLERANCE * actual));
  assert.deepEqual(wrong, [], `${PAGE} has outdated sizes`);
}

async function bundleSize(project, source, platform) {
  const { outputFiles } = await build({
    stdin: { contents: source, resolveDir: project, sourcefile: "entry.js" },
    bundle: true,
    platform,
    format: "esm",
    target: "node26",
    minify: true,
    write: false,
    logLevel: "silent",
  });
  const code = outputFiles[0].contents;
  return { minified: Math.round(code.length / 1000), gzipped: Math.round(gzipSync(code, { level: 9 }).length / 1000) };
}
