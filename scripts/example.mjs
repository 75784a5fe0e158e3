// `npm run example NAME`: runs a program from examples/, with its imports of "quorate" resolved to src/. The program
// connects to QUORATE_ENDPOINTS, or to the cluster of `npm start`.
//
//   npm run example bank
//   npm run example mutex
//   npm run example recipes/migrations
import { existsSync, globSync } from "node:fs";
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
registerHooks({
  resolve(specifier, context, next) {
    const entry = entryBySpecifier.get(specifier);
    return entry === undefined
      ? next(specifier, context)
      : { url: pathToFileURL(join(root, "src", `${entry}.ts`)).href, shortCircuit: true };
  },
});
process.argv.splice(1, process.argv.length - 1, file, ...rest);
await import(pathToFileURL(file).href);
