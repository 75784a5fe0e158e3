// `npm run example NAME`: runs a program from examples/, with its imports of "quorate" resolved to src/. The program
// connects to QUORATE_ENDPOINTS, or to the cluster of `npm start`.
//
//   npm run example bank
//   npm run example mutex
//   npm run example recipes/migrations
import { existsSync, globSync, realpathSync } from "node:fs";
import { registerHooks } from "node:module";
import { join, sep } from "node:path";
import { pathToFileURL } from "node:url";
import { entryBySpecifier, root } from "./package/project.mjs";

const folder = join(root, "examples");

const [name = "", ...rest] = process.argv.slice(2);
const file = [join(folder, `${name}.ts`), join(folder, name, "main.ts")].find((path) => existsSync(path));
if (name === "" || file === undefined) {
  const names = globSync("{*,recipes/*,methods/*,*/main}.ts", { cwd: folder }).map((found) =>
    found.replaceAll(sep, "/").replace(/(\/main)?\.ts$/, ""),
  );
  process.stderr.write(`there is no example "${name}": give one of ${names.sort().join(", ")}\n`);
  process.exit(2);
}

// The processes of the auction, the bank or the chat share one bundle of the library. The children inherit the variable.
const BUNDLED = ["index", "dashboard/server/index"];
if (["auction", "bank", "rooms"].includes(name)) {
  process.stdout.write("Bundling the library for the example's processes\n");
  const { bundleLibrary } = await import("./example-bundle.mjs");
  process.env.EXAMPLE_BUNDLE = realpathSync(await bundleLibrary(BUNDLED));
  process.stdout.write("Loading the example\n");
}
const bundle =
  process.env.EXAMPLE_BUNDLE === undefined ? undefined : `${pathToFileURL(process.env.EXAMPLE_BUNDLE).href}/`;

registerHooks({
  resolve(specifier, context, next) {
    // The bundle is outside the checkout, but imports the checkout's packages.
    if (bundle !== undefined && context.parentURL?.startsWith(bundle) && !specifier.startsWith("."))
      return next(specifier, { ...context, parentURL: import.meta.url });
    const entry = entryBySpecifier.get(specifier);
    if (entry === undefined) return next(specifier, context);
    const isBundled = bundle !== undefined && BUNDLED.includes(entry);
    const url = isBundled ? `${bundle}${entry}.mjs` : pathToFileURL(join(root, "src", `${entry}.ts`)).href;
    return { url, shortCircuit: true };
  },
});
process.argv.splice(1, process.argv.length - 1, file, ...rest);
await import(pathToFileURL(file).href);
