// Bundler plugins for the modules that locate files relative to themselves, which bundling would break.
import { globSync, readFileSync } from "node:fs";
import { join, relative, sep } from "node:path";
import { mustMatch } from "./must-match.mjs";
import { root } from "./project.mjs";

const src = join(root, "src");
const pathOf = (id) => relative(src, id).replaceAll(sep, "/");

/** The CLI modules that locate bin/quorate and the simulator's worker through `import.meta.url`. */
const CLI_FILES = ["cli/dev/command.ts", "cli/simulate/pool.ts"];

/** Replaces the module that exports the URL of the member's worker script with a module that embeds the script. */
export function inlineWorker(script) {
  const code = `export const WORKER_SCRIPT = ${JSON.stringify(script)};`;
  return replaceModule("inline-worker", "server/member/thread/worker-script.ts", "WORKER_SCRIPT", code);
}

/** Embeds the script of the thread that verifies bcrypt hashes. */
export function inlineBcrypt(script) {
  const code = `export const BCRYPT_SCRIPT = ${JSON.stringify(script)};`;
  return replaceModule("inline-bcrypt", "server/member/access/bcrypt-script.ts", "BCRYPT_SCRIPT", code);
}

/** Embeds the script that the child processes of quorate/isolated run. */
export function inlineChild(script) {
  const code = `export const CHILD_SCRIPT = ${JSON.stringify(script)};`;
  return replaceModule("inline-child", "integrations/isolated/child-script.ts", "CHILD_SCRIPT", code);
}

/** Replaces the module that builds the dashboard's browser application with a module that embeds the built assets. */
export function inlineDashboard(assets) {
  const code = `export async function loadAssets() { return ${JSON.stringify(assets)}; }`;
  return replaceModule("inline-dashboard", "dashboard/server/assets.ts", "loadAssets", code);
}

/** Embeds the SQL of the PostgreSQL schema. */
export function inlineSql() {
  const folder = "backends/postgres/sql";
  const paths = globSync("**/*.sql", { cwd: join(src, folder) }).toSorted();
  const files = paths.map((path) => [path.replaceAll(sep, "/"), readFileSync(join(src, folder, path), "utf8")]);
  const code = `const SQL_FILES = ${JSON.stringify(Object.fromEntries(files))};
export function readSql(path) { return SQL_FILES[path]; }`;
  return replaceModule("inline-sql", `${folder}/files.ts`, "readSql", code);
}

function replaceModule(name, path, exportName, code) {
  const expected = `the export ${exportName} of src/${path}`;
  return mustMatch(name, [expected], (found) => ({
    load(id) {
      if (id !== join(src, path)) return null;
      if (new RegExp(`^export [a-z ]+ ${exportName}\\b`, "m").test(readFileSync(id, "utf8"))) found(expected);
      return code;
    },
  }));
}

/**
 * Checks that the sources use `BUILT_VERSION`, which bundle.mjs defines. Otherwise the bundled code would look for
 * package.json to read the version.
 */
export function usesBuiltVersion() {
  const expected = "typeof BUILT_VERSION";
  return mustMatch("built-version", [expected], (found) => ({
    transform: { filter: { code: new RegExp(`${expected}\\b`) }, handler: () => found(expected) },
  }));
}

/** Rewrites `import.meta.url` in each CLI module to the URL that the module would have in dist/ without bundling. */
export function cliFileUrls() {
  const describe = (path) => `import.meta.url in src/${path}`;
  return mustMatch("cli-file-urls", CLI_FILES.map(describe), (found) => ({
    transform: {
      filter: { code: "import.meta.url" },
      handler(code, id) {
        const path = pathOf(id);
        if (!path.startsWith("cli/")) return null;
        found(describe(path));
        const url = `new URL("../${path.replace(/\.ts$/, ".js")}", import.meta.url).href`;
        return code.replaceAll("import.meta.url", url);
      },
    },
  }));
}
