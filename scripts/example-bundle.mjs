// Bundles the library for an example that runs many processes. Otherwise each of them loads about 1,000 modules, and
// strips their types. The bundle is built at every start and removed at exit, so no run sees the code of an earlier one.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { enableCompileCache } from "node:module";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { build, stop } from "esbuild";
import { root } from "./package/project.mjs";

/** Modules find their files, such as worker scripts, relative to their source. */
const keepLocation = {
  name: "keep-location",
  setup(bundler) {
    bundler.onLoad({ filter: /\.ts$/ }, ({ path }) => ({
      loader: "ts",
      contents: readFileSync(path, "utf8")
        .replaceAll("import.meta.url", () => JSON.stringify(pathToFileURL(path).href))
        .replaceAll("import.meta.dirname", () => JSON.stringify(dirname(path))),
    }));
  },
};

/** Returns a temporary folder with `ENTRY.mjs` for each entry point. It also holds the compile cache of this run. */
export async function bundleLibrary(entries) {
  const folder = mkdtempSync(join(tmpdir(), "quorate-bundle-"));
  process.once("exit", () => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }));
  await build({
    absWorkingDir: root,
    entryPoints: entries.map((entry) => ({ in: `src/${entry}.ts`, out: entry })),
    outdir: folder,
    outExtension: { ".js": ".mjs" },
    bundle: true,
    splitting: true,
    platform: "node",
    format: "esm",
    packages: "external",
    plugins: [keepLocation],
    logLevel: "error",
  });
  await stop();
  process.env.NODE_COMPILE_CACHE = join(folder, "compiled");
  enableCompileCache(process.env.NODE_COMPILE_CACHE);
  return folder;
}
