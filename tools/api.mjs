// `npm run docs:api`: generates the API reference from doc comments into docs/api, which is not in Git. Fails if an
// exported symbol has no doc comment, if the public API uses a type that is not exported, or if a comment has a broken
// link. With --check, it writes nothing. With --site DIRECTORY, it writes there, with links to the manual (tools/site).
import { readFileSync, writeFileSync } from "node:fs";
import { dirname, join, sep } from "node:path";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { Application, Comment, Converter, LogLevel, OptionDefaults, RendererEvent } from "typedoc";
import { SOURCE_LINK, writeSources } from "./api-sources.mjs";
import { groupByTopic, summarize } from "./api-topics.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));
const { exports } = JSON.parse(readFileSync(join(root, "package.json"), "utf8"));
/** The package's entry points: the name to import, such as `quorate/redis`, by source file. */
const entryPoints = new Map(
  Object.entries(exports)
    .filter(([, target]) => typeof target !== "string")
    .map(([path, target]) => [
      target.default.replace("./dist/", "src/").replace(/\.js$/, ".ts"),
      `quorate${path.slice(1)}`,
    ]),
);
const { check, site } = parseArgs({ options: { check: { type: "boolean" }, site: { type: "string" } } }).values;
const out = site ?? join(root, "docs", "api");

/**
 * Types that are deliberately not exported. They appear only in constructors and members that the library uses
 * internally, as the bases of exported types, or as steps in computing a signature.
 */
const INTERNAL_TYPES = [
  "Acquirer",
  "KeyRange",
  "Leaseholder",
  "WaiterKey",
  "DecodeOptions",
  "Scope",
  "Staging",
  "TransactionAttempt",
  "TransactionKeys",
  "NoThen",
  "ExactlyOnceWriter",
  "OperationContext",
  "TaskContext",
  "AsJson",
  "RelayedOptions",
  "DirectOptions",
  "InputArguments",
  "ObservedStore",
  "QuorateErrorOptions",
  "SchemaResult",
  "StandardSchemaResult",
  "Deferral",
  "AnyName",
  "MessageArguments",
  "MessageName",
  "MessageValue",
];

const application = await Application.bootstrap({
  name: "Quorate API",
  // These are globs, in which TypeDoc refuses the separator of Windows.
  entryPoints: [...entryPoints.keys()].map((file) => join(root, file).replaceAll(sep, "/")),
  tsconfig: join(root, "tsconfig.json"),
  readme: "none",
  disableGit: true,
  basePath: root,
  displayBasePath: root,
  sourceLinkTemplate: SOURCE_LINK,
  out,
  navigationLinks: site === undefined ? {} : { Manual: "/" },
  githubPages: false,
  highlightLanguages: [...OptionDefaults.highlightLanguages, "sql"],
  navigation: { includeFolders: false, includeGroups: true },
  // The summary page omits some types, so the links to it would have dead anchors.
  includeHierarchySummary: false,
  favicon: join(root, "tools", "site", "logo.svg"),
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
// TypeDoc names a module after its file. Use the name that users import.
application.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
  for (const module of project.children ?? []) module.name = entryPoints.get(module.sources[0].fileName);
});
const project = await application.convert();
if (project === undefined) process.exit(1);
project.comment = introduction(project.getChildByName(["quorate"]));
groupByTopic(project, application.logger);
application.validate(project);
if (site !== undefined) {
  // The router, which knows the URLs, exists only during rendering.
  application.renderer.on(RendererEvent.END, () => {
    writeFileSync(join(out, "exports.json"), JSON.stringify(summarize(project, application.renderer.router)));
  });
}
if (!check) {
  await application.generateOutputs(project);
  writeSources(project, out);
}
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

/** Returns the text of the reference's first page, which links to exports of the `main` module. */
function introduction(main) {
  const text = (text) => ({ kind: "text", text });
  const link = (name) => ({ kind: "inline-tag", tag: "@link", text: name, target: main.getChildByName([name]) });
  return new Comment([
    text("Each module is an entry point of the package. Most programs call "),
    link("start"),
    text(" or "),
    link("connect"),
    text(", and then use the methods of "),
    link("Quorate"),
    text(". Press `/` to search."),
  ]);
}

/**
 * Returns true if the symbol or one of its signatures has a doc comment. A re-export also counts as documented, because
 * its original is checked (quorate and quorate/core share exports).
 */
function isDocumented(symbol) {
  if (symbol.variant === "reference" || symbol.hasComment()) return true;
  return (symbol.signatures ?? []).some((signature) => signature.hasComment());
}
