// Makes a release's checkout use the working tree. Each value that its package exports is replaced with the tree's, and so is
// the `quorate` command. Tests, helpers and other internals stay as released, so moving the tree's files breaks nothing.
import { rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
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
  for (const path of ["bin", "src/cli/main.ts"].filter(() => release.paths.has("src/cli/main.ts"))) {
    rmSync(join(release.root, path), { recursive: true });
    symlinkSync(join(tree.root, path), join(release.root, path));
  }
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
    const url = JSON.stringify(pathToFileURL(join(root, to.path)));
    return `import { ${to.name} as ${name} } from ${url};\nexport { ${name} };\n`;
  });
  return `${replaceNodes(
    text,
    removed.map((node) => [node, ""]),
  )}\n${imports.join("")}`;
}
