// Reads every file under src/ with dependency-cruiser, and checks its imports against the table in layers.mjs. It must
// run from tools/, where TypeScript 6 is installed. Without that parser, dependency-cruiser reads nothing or misses
// type imports, and still reports success.
import { globSync, readFileSync } from "node:fs";
import { join, posix } from "node:path";
import { cruise } from "dependency-cruiser";
import {
  ENTRY_POINTS,
  FOLDERS,
  FRONT_ENDS,
  isTestCode,
  MODULES,
  moduleOf,
  QUEUE_FOLDERS,
  TASK_LAYERS,
  TEST_PACKAGES,
  THROUGH_PORTS,
  WORK_ENTRIES,
  WORK_FOLDERS,
} from "./layers.mjs";

const TEST_CODE = "(\\.test\\.ts$|/testing/)";
const TASKS = "src/work/tasks";
const FRONT_END = `^src/(${FRONT_ENDS.join("|")})/`;
/** The members through which a public handle reaches a type's keys and formats without an import. */
const TYPE_INTERNALS = /\b(typeContext|childType)\b/;
/** The queue's methods that write a task. */
const TASK_SENDS = /[qQ]ueue\.(sendWith|sendBulk|sendTogether|stage)\(/;
/** It has its own compiler settings, and no other source imports it. */
const BROWSER_APP = "src/dashboard/app";
const NEST = "node_modules/@nestjs/";
const NPM = ["npm", "npm-dev", "npm-optional", "npm-peer", "npm-bundled", "npm-no-pkg", "npm-unknown"];

/**
 * @param {string} root the directory that contains src/
 * @returns {Promise<{ problems: string[], modules: number, imports: number }>} one line per problem, and the numbers of
 * files and imports checked
 */
export async function checkImports(root) {
  const files = globSync("src/**/*.ts", { cwd: root, exclude: [`${BROWSER_APP}/**`] }).map((file) =>
    file.replaceAll("\\", "/"),
  );
  const { output } = await cruise(
    ["src"],
    {
      baseDir: root,
      validate: true,
      ruleSet: { forbidden: rules() },
      exclude: { path: `^${BROWSER_APP}/` },
      doNotFollow: { path: "node_modules" },
      tsPreCompilationDeps: true,
      // src/package.json lists no dependencies.
      combinedDependencies: true,
    },
    {
      extensions: [".ts", ".d.ts", ".js"],
      exportsFields: ["exports"],
      conditionNames: ["import", "types", "node", "default"],
      bustTheCache: true,
    },
  );
  const read = output.modules.filter(({ source }) => source.startsWith("src/") && source.endsWith(".ts"));
  const problems = output.summary.violations.map(describe);
  const seen = new Set(read.map(({ source }) => source));
  for (const file of files) {
    if (!seen.has(file)) problems.push(`${file}: dependency-cruiser did not read it, so its imports were not checked`);
    const [, , inside] = file.split("/");
    const hasNoLayer = file.startsWith(`${TASKS}/`)
      ? !["", ...TASK_LAYERS.flat()].includes(posix.relative(TASKS, posix.dirname(file))) && !isTestCode(file)
      : inside !== undefined && moduleOf(file) === undefined;
    if (hasNoLayer) {
      problems.push(`${file}: its folder has no layer; add it to tools/layers.mjs`);
    }
    if (!hasNoLayer && inside !== undefined && !FOLDERS.some((folder) => file.startsWith(`src/${folder}/`)))
      problems.push(`${file}: its folder is not in FOLDERS; add it to tools/layers.mjs`);
    if (file.startsWith("src/work/") && !isTestCode(file) && ![...WORK_FOLDERS, ...WORK_ENTRIES].includes(inside))
      problems.push(`${file}: it is in neither WORK_FOLDERS nor WORK_ENTRIES; add it to tools/layers.mjs`);
    if (file.startsWith("src/work/") && file !== `${TASKS}/submit/commit.ts` && !isTestCode(file)) {
      const [, name] = TASK_SENDS.exec(readFileSync(join(root, file), "utf8")) ?? [];
      if (name !== undefined) problems.push(`${file}: it calls ${name}; submit through ${TASKS}/submit/commit.ts`);
    }
    if (new RegExp(FRONT_END).test(file) && !isTestCode(file)) {
      const [name] = TYPE_INTERNALS.exec(readFileSync(join(root, file), "utf8")) ?? [];
      if (name !== undefined) problems.push(`${file}: it uses ${name}; move that code to src/work/operations/`);
    }
  }
  if (files.length === 0) problems.push(`there are no sources in ${join(root, "src")}`);
  const imports = read.reduce((sum, module) => sum + module.dependencies.length, 0);
  if (files.length > 1 && imports === 0) problems.push("no imports were found: the parser is not working");
  return { problems, modules: read.length, imports };
}

function describe({ rule, from, to, cycle }) {
  const target = cycle === undefined ? to : cycle.map((step) => step.name ?? step).join(" -> ");
  return `${from} -> ${target}: ${rule.name} (${RULE_DESCRIPTIONS[rule.name] ?? "import only from lower layers; see tools/layers.mjs"})`;
}

const RULE_DESCRIPTIONS = {
  cycle: "imports must not form a cycle, type imports included",
  "pure-node": "pure modules must not import Node built-ins",
  "pure-npm": "pure modules must not import npm packages",
  "through-ports": "this module must do I/O through the interfaces of environment.ts",
  "test-package": "tests of pure modules may import node:* and fast-check only",
  "dev-package": "shipped code may import only the dependencies of package.json",
  "peer-package": "import only the types of a peer dependency, and load its code with loadPeer",
  unresolved: "the import cannot be resolved",
  "to-test": "shipped code must not import test code",
  "folder-order": "a folder of src/ may import only from earlier ones; see FOLDERS in tools/layers.mjs",
  "backend-to-server": "a backend must not import the server",
  "work-folders": "a folder of work/ may import only from earlier ones; see WORK_FOLDERS in tools/layers.mjs",
  "task-folders": "a folder of tasks/ may import only from earlier ones; see TASK_LAYERS in tools/layers.mjs",
  "queue-folders": "a folder of queue/ may import only from earlier ones; see QUEUE_FOLDERS in tools/layers.mjs",
  "work-entries": "a front end may import only WORK_ENTRIES of tools/layers.mjs; add its logic to work/operations/",
  "entity-entry": "a front end may import only operations.ts of entities/, which the library must not import",
  "entry-point-code": "import only types from an entry point, whose code would load the whole library",
};

function rules() {
  const forbidden = (name, from, to) => ({ name, severity: "error", from, to });
  const inOrder = (name, parent, folders) =>
    folders.map((folder, at) =>
      forbidden(
        name,
        { path: `^${parent}/${folder}/[^/]+$`, pathNot: TEST_CODE },
        { path: `^${parent}/`, pathNot: `^${parent}/(${folders.slice(0, at + 1).join("|")})/[^/]+$` },
      ),
    );
  const workEntries = WORK_ENTRIES.map((file) => `^src/work/${file}$`);
  const names = Object.keys(MODULES);
  const pure = names.filter((name) => MODULES[name].pure);
  const layerZero = `^src/(?!(?:${ENTRY_POINTS.join("|").replaceAll(".", "\\.")})$)[^/]+\\.ts$`;
  const pureFiles = [...pure.map((name) => `^src/${name}/`), layerZero];
  const throughPorts = { path: `^src/(${THROUGH_PORTS.join("|")})/`, pathNot: TEST_CODE };
  const list = [
    forbidden("cycle", {}, { circular: true }),
    forbidden("unresolved", { path: "^src/" }, { couldNotResolve: true }),
    forbidden("to-test", { path: "^src/", pathNot: TEST_CODE }, { path: `^src/.*${TEST_CODE}` }),
    forbidden(
      "dev-package",
      // build-app.ts may import development dependencies, because the package ships its output and not the file itself.
      { path: "^src/", pathNot: [TEST_CODE, "^src/dashboard/server/build-app\\.ts$"] },
      { dependencyTypes: ["npm-dev", "npm-no-pkg", "npm-unknown"], dependencyTypesNot: ["npm-peer"] },
    ),
    // A peer dependency might not be installed, so only its types can be imported. `loadPeer` loads the code.
    forbidden(
      "peer-package",
      { path: "^src/", pathNot: TEST_CODE },
      { dependencyTypes: ["npm-peer"], dependencyTypesNot: ["type-only", "type-import"], pathNot: NEST },
    ),
    // Only Nest applications load quorate/nestjs, and its decorators need Nest at import time.
    forbidden("peer-package", { path: "^src/(?!integrations/nestjs/)" }, { path: NEST }),
    ...FOLDERS.slice(0, -1).map((folder, at) => {
      const later = `^src/(${FOLDERS.slice(at + 1).join("|")})/`;
      const from = { path: `^src/${folder}/`, pathNot: [TEST_CODE, later] };
      return forbidden("folder-order", from, { path: later });
    }),
    forbidden("backend-to-server", { path: "^src/backends/", pathNot: TEST_CODE }, { path: "^src/(server|embedded)/" }),
    ...WORK_FOLDERS.slice(0, -1).map((folder, at) =>
      forbidden(
        "work-folders",
        { path: `^src/work/${folder}/`, pathNot: TEST_CODE },
        { path: `^src/work/(${WORK_FOLDERS.slice(at + 1).join("|")})/` },
      ),
    ),
    forbidden("work-entries", { path: FRONT_END, pathNot: TEST_CODE }, { path: "^src/work/", pathNot: workEntries }),
    forbidden("entity-entry", { path: FRONT_END, pathNot: TEST_CODE }, { path: "^src/entities/(?!operations\\.ts$)" }),
    forbidden(
      "entity-entry",
      { path: "^src/(?!entities/operations)", pathNot: [FRONT_END, TEST_CODE] },
      { path: "^src/entities/operations" },
    ),
    ...inOrder("task-folders", TASKS, TASK_LAYERS.flat()),
    ...inOrder("queue-folders", "src/work/queue", QUEUE_FOLDERS),
    forbidden("layer 0", { path: layerZero }, { path: "^src/", pathNot: layerZero }),
    forbidden("pure-node", { path: pureFiles, pathNot: TEST_CODE }, { dependencyTypes: ["core"] }),
    forbidden(
      "test-package",
      { path: `^src/(${pure.join("|")})/.*${TEST_CODE}` },
      {
        dependencyTypes: NPM,
        pathNot: packages([...TEST_PACKAGES, ...pure.flatMap((name) => MODULES[name].npm ?? [])]),
      },
    ),
    forbidden("pure-npm", { path: layerZero, pathNot: TEST_CODE }, { dependencyTypes: NPM }),
    forbidden("through-ports", throughPorts, { path: "^src/shared/node/" }),
    forbidden("through-ports", throughPorts, { dependencyTypes: ["core"] }),
  ];
  for (const name of names) {
    const { layer, sameLayer = [], npm = [] } = MODULES[name];
    const importable = names.filter(
      (other) => other === name || MODULES[other].layer < layer || sameLayer.includes(other),
    );
    const allowed = [`^src/(${importable.join("|")})/`, layerZero];
    const entryPoints = ENTRY_POINTS.map((file) => `^src/${file}$`);
    if (MODULES[name].usesEntryPoints) allowed.push(...entryPoints);
    else if (FRONT_ENDS.includes(name)) {
      allowed.push(...entryPoints);
      const code = { path: entryPoints, dependencyTypesNot: ["type-only", "type-import"] };
      list.push(forbidden("entry-point-code", { path: `^src/${name}/` }, code));
    }
    list.push(forbidden(`layer ${layer}`, { path: `^src/${name}/` }, { path: "^src/", pathNot: allowed }));
    if (MODULES[name].pure) {
      const from = { path: `^src/${name}/`, pathNot: TEST_CODE };
      list.push(
        forbidden("pure-npm", from, { dependencyTypes: NPM, ...(npm.length > 0 && { pathNot: packages(npm) }) }),
      );
    }
  }
  return list;
}

function packages(names) {
  return names.map((name) => `node_modules/${name}/`);
}
