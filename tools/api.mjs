// `npm run docs:api`: generates the API reference from doc comments into docs/api, which is not in Git. Fails if an
// exported symbol has no doc comment, if the public API uses a type that is not exported, or if a comment has a broken
// link. With --check, it writes nothing.
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { Application, LogLevel } from "typedoc";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
/** The source files of the package's entry points. */
const entryPoints = Object.values(exports)
  .filter((target) => typeof target !== "string")
  .map((target) => join(root, target.default.replace("dist/", "src/").replace(/\.js$/, ".ts")));
const check = process.argv.includes("--check");

/**
 * Types that are deliberately not exported. They appear only in constructors and members that the library uses
 * internally.
 */
const INTERNAL_TYPES = [
  "Acquirer",
  "GroupReplica",
  "KeyRange",
  "Leaseholder",
  "WaiterKey",
  "DecodeOptions",
  "Scope",
  "Staging",
  "ExactlyOnceWriter",
  "OperationContext",
];

const application = await Application.bootstrap({
  name: "quorate",
  entryPoints,
  tsconfig: join(root, "tsconfig.json"),
  readme: "none",
  disableGit: true,
  sourceLinkTemplate: "../../{path}#L{line}",
  out: join(root, "docs", "api"),
  githubPages: false,
  excludeExternals: true,
  excludeInternal: true,
  excludePrivate: true,
  excludeProtected: true,
  intentionallyNotExported: INTERNAL_TYPES,
  validation: { notDocumented: false, notExported: true, invalidLink: true, invalidPath: true },
  // tsc already checks the types, with the project's TypeScript version.
  skipErrorChecking: true,
  logLevel: LogLevel.Warn,
});
const project = await application.convert();
if (project === undefined) process.exit(1);
application.validate(project);
if (!check) await application.generateOutputs(project);
// Every exported symbol needs a doc comment. Doc comments on the members of a symbol are optional.
for (const module of project.children ?? []) {
  for (const symbol of module.children ?? []) {
    if (isDocumented(symbol)) continue;
    application.logger.warn(`${symbol.getFullName()} in ${symbol.sources?.[0]?.fileName} has no doc comment`);
  }
}
const { errorCount, warningCount } = application.logger;
const symbols = Object.keys(project.reflections).length;
if (symbols < 500) application.logger.error(`only ${symbols} symbols and members were found`);
console.log(`api: ${symbols} symbols and members, ${errorCount + warningCount} problems`);
process.exitCode = application.logger.errorCount + warningCount > 0 ? 1 : 0;

/**
 * Returns true if the symbol or one of its signatures has a doc comment. A re-export also counts as documented, because
 * its original is checked (quorate and quorate/core share exports).
 */
function isDocumented(symbol) {
  if (symbol.variant === "reference" || symbol.hasComment()) return true;
  return (symbol.signatures ?? []).some((signature) => signature.hasComment());
}
