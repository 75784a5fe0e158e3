// Bundles src/ into a few files, because Node's start-up time grows with the number of modules that it loads.
// Rolldown keeps class and function names without a run-time cost, so stack traces stay readable.
import { existsSync, realpathSync, writeFileSync } from "node:fs";
import { join, sep } from "node:path";
import { buildApp } from "../../src/dashboard/server/build-app.ts";
import { compactChunks } from "./compact.mjs";
import {
  cliFileUrls,
  inlineBcrypt,
  inlineChild,
  inlineDashboard,
  inlineSql,
  inlineWorker,
  usesBuiltVersion,
} from "./file-locations.mjs";
import { lazyBuiltins, lazyDescriptors } from "./lazy-loading.mjs";
import { libraryEntries, manifest, requireTool, root } from "./project.mjs";

const { build } = requireTool("rolldown");
const src = join(root, "src");
const sourceOf = (entry) => join(src, `${entry}.ts`);

/** The packages that are not bundled. Only `serve`, `template` and quorate/nestjs load them. */
const EXTERNAL = ["eta", "pino", "yaml", "@nestjs/common", "@nestjs/core"];
const CLI_ENTRIES = ["cli/main", "cli/simulate/worker"];
const SERVE_MODULES = ["command", "configure", "run"].map((name) => `cli/serve/${name}`);
const BACKEND_ENTRIES = libraryEntries.filter((entry) => entry.startsWith("backends/"));
if (BACKEND_ENTRIES.length === 0) throw new Error("no entry point is in src/backends: update bundle.mjs");

/**
 * The entry modules of each use case. Modules needed by the same set of use cases share a chunk, so each use case loads
 * few files and little code that it does not need.
 */
const USE_CASES = {
  cli: ["cli/program", "cli/terminal", "cli/commands/kv", "shared/wire/methods"],
  client: ["index"],
  core: ["core"],
  // `serve` loads this chunk twice: before and after it re-executes the process.
  launch: ["cli/serve/launch"],
  // Keeps a browser bundle of the hashing and load balancing algorithms small.
  placement: ["ring", "rendezvous", "jump", "balance/balancer"].map((name) => `client/placement/${name}`),
  server: ["server/member/member"],
};

/**
 * Protobuf's JSON modules. The client imports them through the protobuf library's index but never calls them, so they
 * get a separate chunk.
 */
const PROTOBUF_JSON = ["from-json", "to-json"].map((name) =>
  realpathSync(join(root, "node_modules/@bufbuild/protobuf/dist/esm", `${name}.js`)),
);

/**
 * Code that rejects an old Node. It runs first in each entry file, client chunk and chunk of a built-in module. It
 * tests for a feature that is new in Node 26 instead of the version number, because other runtimes report old Node versions.
 */
const NODE_CHECK = `if (globalThis.process?.versions?.node && !Map.prototype.getOrInsert)
	throw new Error(\`quorate: Node \${process.versions.node} is too old: install Node ${manifest.engines.node.slice(2)} or newer\`);`;

/**
 * @param {string} dist the output directory
 * @returns {Promise<string[]>} paths of all modules that were bundled
 */
export async function bundle(dist) {
  const script = { format: "iife", codeSplitting: false, comments: false };
  const bcrypt = await compile(["server/member/access/bcrypt-worker"], [], script);
  const serverPlugins = () => [lazyDescriptors(), usesBuiltVersion(), inlineBcrypt(bcrypt[0].code)];
  const worker = await compile(["server/member/thread/worker"], serverPlugins(), {
    format: "cjs",
    codeSplitting: false,
    comments: false,
  });
  const child = await compile(["integrations/isolated/child/main"], [], script);
  const app = await buildApp();
  const plugins = () => [
    ...serverPlugins(),
    inlineWorker(worker[0].code),
    inlineChild(child[0].code),
    inlineDashboard(app.assets),
    inlineSql(),
  ];
  const esmPlugins = [...plugins(), cliFileUrls(), compactChunks()];
  const esm = await compile([...libraryEntries, ...CLI_ENTRIES], esmPlugins, chunked("esm", dist));
  // For each import statement, Node decodes the nearest package.json again, and the package's own is long.
  const { type, sideEffects } = manifest;
  writeFileSync(join(dist, "chunks", "package.json"), `${JSON.stringify({ type, sideEffects })}\n`);
  await compile(libraryEntries, plugins(), chunked("cjs", join(dist, "cjs")));
  const modules = [...bcrypt, ...worker, ...esm]
    .flatMap((chunk) => chunk.moduleIds)
    .filter((id) => !id.startsWith("\0"));
  return [...modules, ...app.modules];
}

async function compile(entries, plugins, output) {
  const result = await build({
    cwd: root,
    input: Object.fromEntries(entries.map((entry) => [entry, sourceOf(entry)])),
    // The platform "node" would add an import of node:module to the bundler's helpers, which quorate/core also loads.
    platform: "neutral",
    resolve: { mainFields: ["main"] },
    external: EXTERNAL,
    plugins: [lazyBuiltins(), ...plugins],
    preserveEntrySignatures: "allow-extension",
    checks: { pluginTimings: false },
    // Leaves out the comment with each module's path, which every import would read.
    experimental: { attachDebugInfo: "none" },
    // Compiles `using`. Browsers need that for quorate/core, and an old Node must parse a file to reach NODE_CHECK.
    transform: { target: "es2024", define: { BUILT_VERSION: JSON.stringify(manifest.version) } },
    write: output.dir !== undefined,
    output: {
      keepNames: true,
      strict: true,
      minifyInternalExports: false,
      comments: { jsdoc: false },
      // Emit only ASCII, because V8 stores and scans such source at one byte per character.
      minify: { compress: false, mangle: false, codegen: { removeWhitespace: false, asciiOnly: true } },
      ...output,
    },
  });
  return result.output;
}

function chunked(format, dir) {
  let useCases;
  let usedByBackends;
  let usedByLibrary;
  let usedByServe;
  const name = (id, graph) => {
    // Keep CommonJS entries out of shared chunks, because such an entry would export all internals of its chunk.
    if (format === "cjs" && graph.getModuleInfo(id).isEntry) return null;
    if (PROTOBUF_JSON.includes(id)) return "protobuf-json";
    useCases ??= Object.entries(USE_CASES).map(([label, entries]) => ({ label, ids: imported(entries, graph) }));
    const labels = useCases.filter(({ ids }) => ids.has(id)).map(({ label }) => label);
    if (labels.length === 0) return null;
    if (id.startsWith(join(src, "backends") + sep)) {
      throw new Error(`${id} would be loaded by "${labels[0]}": load backends with a dynamic import`);
    }
    // Otherwise `serve` would load the whole client for a helper that it shares with `start()`.
    usedByServe ??= imported(SERVE_MODULES, graph);
    if (usedByServe.has(id) && labels.includes("client") && !labels.includes("server")) labels.push("server");
    // The client shares nearly the same modules with the CLI as with the server, and each further file costs time.
    if (labels.includes("client") && labels.some((label) => label === "cli" || label === "server")) {
      return [...new Set(["cli", ...labels, "server"])].join("-");
    }
    // Backends load the client's chunks anyway, but must not load the whole CLI or server for a shared helper.
    usedByBackends ??= imported(BACKEND_ENTRIES, graph);
    if (usedByBackends.has(id) && !labels.includes("client")) labels.push("backends");
    // A user's bundler follows the dynamic imports of the CLI's chunk, and fails on the commands' file URLs.
    usedByLibrary ??= imported(libraryEntries, graph);
    if (labels.join() === "cli" && usedByLibrary.has(id)) labels.push("backends");
    return labels.join("-");
  };
  return {
    format,
    dir,
    chunkFileNames: "chunks/[name].js",
    codeSplitting: { includeDependenciesRecursively: false, groups: [{ name, debugName: "use cases" }] },
    intro: (chunk) => (chunk.isEntry || /client|builtin/.test(chunk.name) ? NODE_CHECK : ""),
  };
}

/** Returns the IDs of the entries and of all modules that they import statically. */
function imported(entries, graph) {
  const ids = new Set(entries.map(sourceOf));
  for (const id of ids) if (!existsSync(id)) throw new Error(`${id} does not exist: update USE_CASES in bundle.mjs`);
  for (const id of ids) for (const next of graph.getModuleInfo(id)?.importedIds ?? []) ids.add(next);
  return ids;
}
