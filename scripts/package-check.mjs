// Tests the package as users get it: installed from a tarball, on several versions of Node, in bundles, with TypeScript
// and with jest. Needs dist/ built and tools/ installed. test/integrations/frameworks/git-install.extended.test.ts installs it from a git URL.
//
// With --keep DIR, the tarball's installation stays in DIR/node_modules/quorate, for `npm test -- --package`.
import assert from "node:assert/strict";
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { parseArgs } from "node:util";
import { freePort } from "../test/support/ports.ts";
import { Application } from "./package/application.mjs";
import { checkCli } from "./package/check-cli.mjs";
import { codeBlocksOf, deadLinks, filesIn, linksOf, namedPages, pagesIn } from "./package/check-manual.mjs";
import { LATE_MODULES, lateModules } from "./package/late-modules.mjs";
import { ON_FIRST_CALL } from "./package/lazy-loading.mjs";
import { entryBySpecifier, libraryEntries, manifest, requireTool, root } from "./package/project.mjs";
import { compareWithDocs, measureSizes } from "./package/sizes.mjs";

const NODE_VERSIONS = { ancient: "20.20.2", previous: "25.9.0", oldest: `${manifest.engines.node.slice(2)}.0.0` };
const USER_PACKAGES = [
  // The CommonJS version of Nest, which jest can load.
  "@nestjs/common@11.2.16",
  "@nestjs/core@11.2.16",
  `@types/node@${manifest.devDependencies["@types/node"]}`,
  "jest@30.5.2",
  "reflect-metadata@0.2.2",
  "rxjs@7.8.2",
  "typescript@5.9.3",
  "undici6@npm:undici@6.29.2",
  "undici7@npm:undici@7.30.5",
  "undici8@npm:undici@8.14.1",
];
/** Importing the library costs more with each file and byte. */
const IMPORT_BUDGET = { files: 9, bytes: 2_934_000 };
const SPECIFIERS = [...entryBySpecifier.keys()];
const node = process.execPath;
const tsc = join(root, "node_modules/typescript/bin/tsc");

const { keep } = parseArgs({ options: { keep: { type: "string" } } }).values;
assert.ok(keep === undefined || !existsSync(keep), `--keep ${keep} already exists: give a new directory`);
assert.ok(existsSync(join(root, "dist/index.js")), "dist/index.js is missing: run npm run build first");
const temporary = mkdtempSync(join(tmpdir(), "quorate-package-"));
process.on("exit", () => rmSync(temporary, { recursive: true, force: true }));

const app = new Application(resolve(keep ?? join(temporary, "from-tarball")));
const packed = app.run("npm", ["pack", "--json", "--ignore-scripts", "--pack-destination", temporary], { cwd: root });
const [{ filename }] = Object.values(JSON.parse(packed));
// `prepack` is left out, because it would rebuild dist/ while other tests read it.
app.run("npm", ["run", "postpack", "--pack-destination", temporary], { cwd: root });
const tarball = join(temporary, filename);
app.install([tarball]);
const installed = app.path("node_modules/quorate");
const sizes = await measureSizes(app.directory);

// Installs the platform-specific packages from which the npm package `node` takes its binary.
const binary = process.platform === "darwin" && process.arch === "arm64" ? "node-bin" : "node";
const nodePackages = Object.entries(NODE_VERSIONS).map(
  ([role, version]) => `node-${role}@npm:${binary}-${process.platform}-${process.arch}@${version}`,
);
app.install(["--no-bin-links", ...USER_PACKAGES, ...nodePackages]);
const nodeOf = (role) => app.path(`node_modules/node-${role}/bin/node`);

test("the tarball holds the package's files and licences, and no tests", () => {
  const paths = filesIn(installed);
  const belongs = (path) =>
    /^(bin|deploy\/monitoring|dist|docs|examples|proto)\/|^[^/]+\.(md|json)$|^(LICENSE|llms\.txt)$/.test(path) &&
    !/\.test\.|\/testing\/|^docs\/(api|internals)\//.test(path);
  assert.deepEqual(paths.filter((path) => !belongs(path)).sort(), ["docs/internals/http-protocol.md"]);
  for (const rules of ["alerts", "alerts-overdue", "alerts-store"])
    assert.ok(paths.includes(`deploy/monitoring/${rules}.yaml`));
  assert.ok(paths.includes("dist/THIRD-PARTY-LICENSES.txt"));
  const notices = readFileSync(app.path("node_modules/quorate/dist/THIRD-PARTY-LICENSES.txt"), "utf8");
  for (const name of ["react", "react-dom", "chart.js", "bcryptjs"]) assert.ok(notices.includes(`==== ${name} `), name);
  assert.ok(app.run("npx", ["--no-install", "--", "quorate", "--version"]).includes(manifest.version));
});

test("the manual and the other files that package.json lists are installed", () => {
  const listed = manifest.files.filter((entry) => !/^!|^(dist|llms\.txt)$/.test(entry));
  const tracked = app.run("git", ["ls-files", "--error-unmatch", "--", ...listed], { cwd: root }).split("\n");
  assert.deepEqual(
    tracked.filter((path) => existsSync(join(root, path)) && !existsSync(join(installed, path))),
    tracked.filter((path) => path.startsWith("docs/internals/") && !listed.includes(path)),
  );
});

test("the installed manual's links, anchors and images resolve, and llms.txt lists every page", () => {
  assert.deepEqual(deadLinks(installed), []);
  assert.deepEqual(linksOf(installed, "llms.txt").sort(), pagesIn(installed));
});

test("the installed pages have the code blocks of the checkout", () => {
  for (const page of pagesIn(installed))
    assert.deepEqual(codeBlocksOf(installed, page), codeBlocksOf(root, page), page);
});

test("every page that a message, a help text or an alert rule names is installed", () => {
  const named = namedPages(installed);
  assert.ok(named.includes("docs/cluster/backup.md") && named.length >= 5, named.join());
  assert.deepEqual(
    named.filter((page) => !existsSync(join(installed, page))),
    [],
  );
});

test("publint and Are the Types Wrong find no problem", () => {
  app.run(node, [join(root, "node_modules/publint/src/cli.js"), "--strict", tarball]);
  app.run(node, [join(root, "tools/node_modules/@arethetypeswrong/cli/dist/index.js"), "--no-color", tarball]);
});

test("the documented sizes are current", (t) => {
  t.diagnostic(JSON.stringify(sizes));
  compareWithDocs(sizes);
});

test("import and require() return the same module, whose export, class and function names match the sources", async () => {
  const require = createRequire(app.path("package.json"));
  const names = (module) => Object.entries(module).map(([key, value]) => [key, value?.name]);
  app.write("import.mjs", "export default (specifier) => import(specifier);");
  const { default: importInApp } = await import(pathToFileURL(app.path("import.mjs")));
  for (const [index, entry] of libraryEntries.entries()) {
    const built = await importInApp(SPECIFIERS[index]);
    assert.deepEqual(names(built), names(await import(`../src/${entry}.ts`)));
    assert.equal(require(SPECIFIERS[index]), built);
  }
});

test("requiring the library loads none of the built-in Node modules that are slow to load", () => {
  // console.log() loads node:net, so the list of loaded modules is read before anything is printed.
  // The modules that Node itself has loaded at startup are left out. node:os shows that the list is complete.
  app.write(
    "loaded.cjs",
    'const { length } = process.moduleLoadList; require("quorate"); require("node:os"); const text = process.moduleLoadList.slice(length).join(); console.log(text);',
  );
  const loaded = app.run(node, ["loaded.cjs"]).split(",");
  const isLoaded = (name) => loaded.includes(`NativeModule ${name}`);
  assert.ok(isLoaded("os"));
  assert.deepEqual([...ON_FIRST_CALL, "perf_hooks", "stream", "v8", "worker_threads"].filter(isLoaded), []);
});

test("importing the library stays within its budget of files and bytes", (t) => {
  const loaded = Object.values(JSON.parse(app.run(node, ["loaded-files.cjs"])));
  const bytes = loaded.reduce((sum, size) => sum + size);
  const summary = `the import loads ${bytes} bytes in ${loaded.length} files`;
  t.diagnostic(summary);
  assert.ok(
    bytes <= IMPORT_BUDGET.bytes && loaded.length <= IMPORT_BUDGET.files,
    `${summary}: move code to another entry point, or measure the cost with npm run bench -- startup and raise IMPORT_BUDGET`,
  );
});

test("serve loads no chunk that only the client needs", async () => {
  const ports = [await freePort(), await freePort()].map(String);
  const loaded = JSON.parse(app.run(node, ["serve-loads.mjs", app.cli, ...ports]));
  assert.ok(loaded.includes("server.js"), loaded.join());
  assert.deepEqual(
    loaded.filter((name) => /client|core/.test(name) && !name.includes("server")),
    [],
  );
});

for (const build of ["esm", "cjs"]) {
  test(`${build}: a running process can begin to use a feature after its installation has moved`, () => {
    const cwd = mkdtempSync(join(temporary, "moved"));
    for (const path of ["moved.cjs", "node_modules/quorate"])
      cpSync(app.path(path), join(cwd, path), { recursive: true });
    assert.equal(app.run(node, ["moved.cjs", build], { cwd }), "done");
  });
}

test("the library loads only the documented modules after its import", async () => {
  assert.deepEqual(await lateModules(), LATE_MODULES);
});

test("only quorate/postgres loads the store on PostgreSQL", () => {
  // The key of the store's lock depends on its schema. That of the transaction participant is a constant.
  const loadsStore = (specifier) => {
    const program = `require("node:module").registerHooks({
      load(url, context, next) {
        const loaded = next(url, context);
        if (String(loaded.source).includes("pg_advisory_xact_lock($")) console.log(url);
        return loaded;
      },
    });
    import("${specifier}");`;
    return app.run(node, ["-e", program]) !== "";
  };
  assert.deepEqual(["quorate", "quorate/dashboard", "quorate/nestjs", "quorate/postgres"].filter(loadsStore), [
    "quorate/postgres",
  ]);
});

for (const [version, path] of [
  [NODE_VERSIONS.oldest, nodeOf("oldest")],
  [process.versions.node, node],
]) {
  test(`Node ${version}: the library works`, () => assert.equal(app.run(path, ["main.mjs"]), "done"));
  test(`Node ${version}: the service dispatcher works with undici 6, 7 and 8`, () =>
    assert.equal(app.run(path, ["dispatcher.mjs"]), "done"));
  test(`Node ${version}: the dashboard is served`, () => assert.equal(app.run(path, ["dashboard.mjs"]), "done"));
  test(`Node ${version}: several processes can share a data directory`, () =>
    assert.equal(app.run(path, ["shared.mjs"]), "done"));
  test(`Node ${version}: certificates and JWT logins work`, () =>
    assert.equal(app.run(path, ["security.mjs"]), "done"));
  test(`Node ${version}: etcd's password hashes work`, () =>
    assert.equal(app.run(path, ["bcrypt.mjs", app.cli]), "done"));
  test(`Node ${version}: races, locks and detached branches work in a workflow`, () =>
    assert.equal(app.run(path, ["workflows.mjs"]), "done"));
  test(`Node ${version}: handlers run in child processes`, () => assert.equal(app.run(path, ["isolated.mjs"]), "done"));

  test(`Node ${version}: tasks run over HTTP`, () => assert.equal(app.run(path, ["http-api.mjs"]), "done"));
  test(`Node ${version}: payloads are encrypted`, () => assert.equal(app.run(path, ["encryption.mjs"]), "done"));
  test(`Node ${version}: replicas merge`, () => assert.equal(app.run(path, ["replica.mjs"]), "done"));
  test(`Node ${version}: the CLI works`, () => checkCli(app, path));
}

for (const [part, subject, flags] of [
  ...["raft", "paxos", "zab"].map((engine) => ["server", engine, `--engine ${engine} --seed 1 --minutes 0.1`]),
  // Tasks store their errors, whose stack frames differ between the two builds.
  ["client", "tasks that fail", "--work --seed 10 --members 2 --faults none --minutes 0.02"],
]) {
  test(`the bundled ${part} gives the same simulation trace as its sources, with ${subject}`, () => {
    const [bundled, sources] = [app.cli, join(root, "bin/quorate")].map((cli) => {
      app.run(node, [cli, ...`simulate ${flags} --trace trace.log`.split(" ")]);
      return readFileSync(app.path("trace.log"), "utf8");
    });
    assert.ok(sources.length > 0 && bundled === sources);
  });
}

for (const [entry, call, peer] of [
  ["redis", 'connect("redis://127.0.0.1:1")', "@redis/client"],
  ["rabbitmq", 'connect("amqp://127.0.0.1:1")', "amqplib"],
  ["kafka", 'connect("kafka://127.0.0.1:1")', "@platformatic/kafka"],
  ["postgres", 'connect("postgres://127.0.0.1:1")', "pg"],
  ["zookeeper", 'connect("zookeeper://127.0.0.1:1")', "node-zookeeper-client"],
  ["kubernetes", 'connect("kubernetes://default", { kubeconfig: "package.json" })', "@kubernetes/client-node"],
]) {
  test(`quorate/${entry} reports the install command if its peer dependency is missing`, () => {
    const program = `require("quorate/${entry}").${call}.catch((error) => console.log(error.message))`;
    assert.match(app.run(node, ["-e", program]), new RegExp(`run npm install ${peer}`));
  });
}

test("TypeScript: every entry point's declarations compile without the backends' peer dependencies", () => {
  app.write("entries.mts", SPECIFIERS.map((name, index) => `export * as entry${index} from "${name}";`).join("\n"));
  app.run(node, [tsc, ..."--noEmit --strict --module nodenext --target es2022 --types node entries.mts".split(" ")]);
});

for (const role of ["ancient", "previous"]) {
  const version = NODE_VERSIONS[role];
  test(`the CLI and every entry point refuse Node ${version}, and report the required version`, () => {
    const programs = SPECIFIERS.flatMap((name) => [`import("${name}")`, `require("${name}")`]);
    for (const args of [[app.cli, "--version"], ...programs.map((program) => ["-e", program])]) {
      const { status, stderr } = app.spawn(nodeOf(role), args);
      assert.notEqual(status, 0);
      assert.ok(stderr.includes(`quorate: Node ${version} is too old: install Node 26 or newer`), stderr);
    }
  });
}

for (const [format, file, minify] of [
  ["esm", "main.mjs", false],
  ["cjs", "main.cjs", true],
]) {
  test(`an esbuild bundle in ${String(format)} format runs without node_modules, and does not load the application's own worker.js`, async () => {
    const cwd = mkdtempSync(join(temporary, format));
    const options = { bundle: true, platform: "node", format, minify, outfile: join(cwd, file) };
    const { warnings } = await requireTool("esbuild").build({ entryPoints: [app.path("main.mjs")], ...options });
    assert.deepEqual(warnings, []);
    writeFileSync(join(cwd, "worker.js"), 'throw new Error("the worker.js of the application ran");');
    assert.equal(app.run(node, [file], { cwd }), "done");
  });
}

test("etcd's password hashes work in a bundle without node_modules", async () => {
  const cwd = mkdtempSync(join(temporary, "bcrypt"));
  const options = { bundle: true, platform: "node", format: "esm", minify: true, outfile: join(cwd, "main.mjs") };
  await requireTool("esbuild").build({ entryPoints: [app.path("bcrypt.mjs")], ...options });
  assert.equal(app.run(node, ["main.mjs", app.cli], { cwd }), "done");
});

test("TypeScript: the examples compile in a strict ES module project", () => {
  cpSync(join(installed, "examples"), app.path("examples"), { recursive: true });
  app.write("examples/package.json", '{ "type": "module" }');
  const options =
    "--noEmit --allowImportingTsExtensions --strict --module nodenext --target es2023 --lib es2024,esnext.array,esnext.collection,esnext.disposable,dom --types node";
  const files = globSync("examples/**/*.ts", { cwd: app.directory });
  // Some examples import `pg`, Zod, Drizzle, decimal.js or csv-parse. Only the examples can see these types, so the package's declarations must still do without.
  mkdirSync(app.path("examples/node_modules/@types"), { recursive: true });
  for (const name of ["@types/pg", "zod", "drizzle-orm", "decimal.js", "csv-parse"])
    symlinkSync(join(root, "node_modules", name), app.path(`examples/node_modules/${name}`), "junction");
  const isBilling = (file) => /^examples.billing\b/.test(file);
  app.run(node, [tsc, ...options.split(" "), ...files.filter((file) => !isBilling(file))]);
  // Drizzle's own declarations import the drivers of every database.
  app.run(node, [tsc, ...options.split(" "), "--skipLibCheck", ...files.filter(isBilling)]);
});

for (const [version, compiler, module] of [
  [5, "node_modules/typescript/bin/tsc", "commonjs"],
  [7, tsc, "commonjs"],
  [7, tsc, "node16"],
]) {
  test(`TypeScript ${version}, module: ${module}: a CommonJS program compiles and runs`, () => {
    app.run(node, [compiler, ...`--strict --module ${module} --target es2022 --types node commonjs.ts`.split(" ")]);
    assert.equal(app.run(node, ["commonjs.js"]), "true");
  });
}

for (const [version, compiler] of [
  [5, "node_modules/typescript/bin/tsc"],
  [7, tsc],
]) {
  test(`TypeScript ${version}: results have their stored types, and an application can declare its classes`, () => {
    const directory = `stored-${version}`;
    const tests = ["stored-values.ts", "stored-results.ts", "type-of.ts"];
    for (const name of tests) cpSync(join(root, "test/manual/types", name), app.path(`${directory}/${name}`));
    for (const name of ["stored-classes.ts", "stored-union.ts"])
      cpSync(app.path(name), app.path(`${directory}/${name}`));
    app.write(`${directory}/package.json`, '{ "type": "module" }');
    const options =
      "--noEmit --declaration --allowImportingTsExtensions --skipLibCheck --strict --module nodenext --target es2022 --types node";
    app.run(node, [compiler, ...options.split(" "), ...globSync(`${directory}/*.ts`, { cwd: app.directory })]);
  });
}

test("the library and the Nest module work in jest without configuration", () => {
  app.run(node, [
    "node_modules/jest/bin/jest.js",
    "--cacheDirectory",
    join(temporary, "jest"),
    "--runInBand",
    "spec.js",
  ]);
});
