// Bundles code for the browser to check that it does not depend on Node. Any direct or transitive import of a Node
// built-in fails to resolve.
import { globSync } from "node:fs";
import { join } from "node:path";
import { build } from "esbuild";
import { isTestCode, MODULES } from "./layers.mjs";

/**
 * @param {string} root the directory that contains src/
 * @param {string} source the source of the entry module, whose imports are relative to `root`
 * @returns {Promise<{ code: string, problems: string[] }>} a self-contained script, or empty code and the build errors
 */
export async function buildForBrowsers(root, source) {
  try {
    const { outputFiles } = await build({
      stdin: { contents: source, resolveDir: root, sourcefile: "entry.ts", loader: "ts" },
      bundle: true,
      platform: "browser",
      format: "iife",
      target: "es2023",
      minify: true,
      write: false,
      logLevel: "silent",
      // Ignore `sideEffects` in package.json, so that tree shaking cannot hide an import.
      ignoreAnnotations: true,
    });
    return { code: outputFiles[0].text, problems: [] };
  } catch (error) {
    if (error.errors === undefined) throw error;
    return {
      code: "",
      problems: error.errors.map(({ text, location }) => `${location?.file}:${location?.line}: ${text}`),
    };
  }
}

/**
 * @param {string} root the directory that contains src/
 * @returns {string} the source of a module that imports every non-test file of the pure modules
 */
export function pureModulesEntry(root) {
  const modules = Object.keys(MODULES).filter((name) => MODULES[name].pure);
  const files = globSync(`src/{${modules.join(",")}}/**/*.ts`, { cwd: root }).filter((file) => !isTestCode(file));
  return files
    .sort()
    .map((file) => `import "./${join(file).replaceAll("\\", "/")}";`)
    .join("\n");
}
