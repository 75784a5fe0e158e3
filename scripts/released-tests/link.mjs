// Makes a release's checkout use the working tree. Each value that its package exports is replaced with the tree's, and so is
// the `quorate` command. Tests, helpers and other internals stay as released, so moving the tree's files breaks nothing.
// For tests of internals, `copyOnInternals` replaces every module of the product.
import { cpSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { isTestCode } from "./checkout.mjs";
import { declaredBy, replaceNodes, shapeOf } from "./syntax.mjs";

/**
 * @param {import("./checkout.mjs").Checkout} release
 * @param {import("./checkout.mjs").Checkout} tree
 * @param {{ folder: RegExp, name: string, current: string }[]} bridges internals that are replaced too
 */
export function link(release, tree, bridges) {
  const links = [...publicLinks(release, tree), ...internalLinks(release, tree, bridges)];
  for (const [path, own] of Map.groupBy(links, ({ from }) => from.path)) {
    const targets = new Map(own.map(({ from, to }) => [from.name, to]));
    writeFileSync(join(release.root, path), redirect(release.module(path), targets, tree.root));
  }
  for (const path of commandOf(release)) replaceWithLink(release.root, tree, path);
}

/** Returns a copy of the release, next to it, in which only the test code is as released. Call it before `link`. */
export function copyOnInternals(release, tree) {
  const root = `${release.root}-on-internals`;
  cpSync(release.root, root, { recursive: true });
  for (const path of release.paths) {
    if (isTestCode(path) || !path.endsWith(".ts")) continue;
    const exists = tree.paths.has(path);
    const names = exists && tree.text(path) === release.text(path) ? [] : [...release.module(path).exports.keys()];
    const moved = names.filter((name) => !exists || tree.declarationOf(path, name) === undefined);
    if (exists && moved.length === 0) {
      replaceWithLink(root, tree, path);
    } else {
      const others = exists ? [`export * from ${urlOf(tree.root, path)};`] : [];
      writeFileSync(join(root, path), [...others, ...moved.map((name) => exportOfMoved(tree, name))].join("\n"));
    }
  }
  for (const path of commandOf(release)) replaceWithLink(root, tree, path);
  return root;
}

/** An internal that is gone fails only the tests that use it. */
function exportOfMoved(tree, name) {
  const paths = tree.modulesDeclaring(name, /^src\//);
  if (paths.length === 1) return `export { ${name} } from ${urlOf(tree.root, paths[0])};`;
  const problem = `${name} has left its module, and ${paths.length} others declare it`;
  const remedy = "if no result or default has changed, list the test in test/release/exceptions.ts";
  return `export function ${name}() { throw new Error("${problem}: ${remedy}"); }`;
}

function commandOf(release) {
  return release.paths.has("src/cli/main.ts") ? ["bin", "src/cli/main.ts"] : [];
}

function replaceWithLink(root, tree, path) {
  rmSync(join(root, path), { recursive: true });
  symlinkSync(join(tree.root, path), join(root, path));
}

function urlOf(root, path) {
  return JSON.stringify(pathToFileURL(join(root, path)));
}

function publicLinks(release, tree) {
  const current = tree.publicExports();
  return release.publicExports().map(({ subpath, entry, name }) => {
    const today = current.find((other) => other.subpath === subpath && other.name === name);
    if (today === undefined) throw new Error(`the entry point "${subpath}" no longer exports ${name}: restore it`);
    return { from: release.declarationOf(entry, name), to: tree.declarationOf(today.entry, name) };
  });
}

function internalLinks(release, tree, bridges) {
  return bridges.flatMap(({ folder, name, current: currentName }) => {
    const paths = tree.modulesDeclaring(currentName, folder);
    if (paths.length !== 1) {
      const problem = `released tests need ${currentName}, which ${paths.length} modules of ${folder} declare`;
      throw new Error(`${problem}: give its current name in BRIDGES in scripts/released-tests/scope.mjs`);
    }
    const to = { path: paths[0], name: currentName };
    return release.modulesDeclaring(name, folder).map((path) => ({ from: { path, name }, to }));
  });
}

/** Returns a module's text with imports in place of some declarations, and without the code that only those used. */
function redirect({ text, body, declarations, exports, effects }, targets, root) {
  const used = new Set([...Array.from(exports.values(), ({ name }) => name), ...shapeOf(effects).names]);
  for (const name of used) {
    if (targets.has(name) || !declarations.has(name)) continue;
    for (const other of shapeOf(declarations.get(name)).names) used.add(other);
  }
  const removed = body.filter((node) => {
    const names = node.type === "ImportDeclaration" ? node.specifiers.map(({ local }) => local.name) : declaredBy(node);
    return names.length > 0 && names.every((name) => targets.has(name) || !used.has(name));
  });
  const imports = Array.from(targets, ([name, to]) => {
    const url = urlOf(root, to.path);
    return `import { ${to.name} as ${name} } from ${url};\nexport { ${name} };\n`;
  });
  return `${replaceNodes(
    text,
    removed.map((node) => [node, ""]),
  )}\n${imports.join("")}`;
}
