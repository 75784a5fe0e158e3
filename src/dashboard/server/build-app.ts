/** Bundles the browser application. It writes no files, so any number of processes can run it at once. */
import { resolve } from "node:path";

export interface Assets {
  readonly script: string;
  readonly styles: string;
}

/** Returns the bundle and the paths of the modules in it. */
export async function buildApp(): Promise<{ assets: Assets; modules: string[] }> {
  const { build } = await import("esbuild");
  const root = resolve(import.meta.dirname, "../../..");
  const { outputFiles, metafile } = await build({
    absWorkingDir: root,
    entryPoints: ["src/dashboard/app/main.tsx"],
    outfile: "app.js",
    write: false,
    metafile: true,
    bundle: true,
    minify: true,
    format: "esm",
    target: "es2022",
    jsx: "automatic",
    define: { "process.env.NODE_ENV": '"production"' },
    logLevel: "silent",
  });
  const text = (extension: string): string => outputFiles.find(({ path }) => path.endsWith(extension))?.text ?? "";
  return {
    assets: { script: text(".js"), styles: text(".css") },
    modules: Object.keys(metafile.inputs).map((path) => resolve(root, path)),
  };
}
