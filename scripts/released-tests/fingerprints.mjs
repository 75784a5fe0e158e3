// Splits a test file into tests, and hashes each with everything that it depends on in the test code: enclosing suites and
// loops, hooks, constants, helpers, test doubles, programs, data files and snapshots.
import { hash } from "node:crypto";
import { isTestCode } from "./checkout.mjs";
import { calleeOf, shapeOf } from "./syntax.mjs";

/** These helpers only install servers and find ports, and most tests with a server use them. */
const SET_UP = /^test\/support\/(install|ports|programs)\.ts$/;

/**
 * @typedef {object} Test a statement that registers one or more tests
 * @property {object} node
 * @property {string} own a hash of what it uses in its own file
 * @property {string} whole a hash that also covers other files
 * @property {Set<string>} uses what it imports from outside the test code, and the strings that it contains
 */

/** @returns {Test[]} */
export function testsOf(checkout, path) {
  const registers = (node) => {
    if (node.type.endsWith("Declaration")) return false;
    if (["test", "it"].includes(calleeOf(node.expression ?? node))) return true;
    const { uses } = trace(checkout, path, [shapeOf(node)], true);
    return ["test", "it", "*"].some((name) => uses.has(`node:test ${name}`));
  };
  const find = (statements, outer) => {
    const tests = statements.filter(registers);
    const context = [...outer, ...statements.filter((node) => !tests.includes(node)).map((node) => shapeOf(node))];
    return tests.flatMap((node) => {
      const block = blockOf(node);
      if (block !== undefined && block.body.some(registers))
        return find(block.body, [...context, shapeOf(node, block)]);
      const shapes = [shapeOf(node), ...context];
      const { digest, uses } = trace(checkout, path, shapes, true);
      return [{ node, own: trace(checkout, path, shapes, false).digest, whole: digest, uses }];
    });
  };
  return find(checkout.module(path).effects, []);
}

/** Returns the body of a suite or a loop. */
function blockOf({ expression, body }) {
  const block = ["describe", "suite"].includes(calleeOf(expression ?? {})) ? expression.arguments.at(-1).body : body;
  return block?.type === "BlockStatement" ? block : undefined;
}

function trace(checkout, start, shapes, followsImports) {
  // A test that moves to the soak suite no longer runs with every change.
  const parts = [start.includes(".soak.")];
  const uses = new Set();
  const seen = new Map();

  function visitNode(path, node) {
    parts.push(seen.get(node));
    if (seen.has(node)) return;
    seen.set(node, seen.size);
    visitShape(path, shapeOf(node));
  }

  function visitShape(path, { digest, names, strings }) {
    const { declarations, imports } = checkout.module(path);
    parts.push(digest);
    for (const name of names) {
      if (declarations.has(name)) visitNode(path, declarations.get(name));
      else if (imports.has(name)) visitImport(path, imports.get(name));
      else parts.push(name in globalThis ? name : "");
    }
    for (const string of strings) {
      uses.add(string);
      for (const file of checkout.filesNamed(path, string)) visitFile(file);
    }
  }

  function visitImport(importer, { from, name }) {
    const path = checkout.resolve(importer, from);
    const isHelper = path !== undefined && isTestCode(path);
    // An expected value may be one of the product's constants.
    const isFollowed = followsImports && !SET_UP.test(path) && (isHelper || /^[A-Z][A-Z\d_]+$/.test(name));
    if (isHelper && name === "*") return visitFile(path);
    const declaration = isFollowed ? checkout.declarationOf(path, name) : undefined;
    if (declaration !== undefined) {
      const { declarations, effects } = checkout.module(declaration.path);
      const node = declarations.get(declaration.name);
      if (isTestCode(declaration.path)) return [node, ...effects].map((part) => visitNode(declaration.path, part));
      parts.push(shapeOf(node).digest);
    }
    const label = `${from.startsWith(".") ? "import" : from} ${name}`;
    parts.push(label);
    return uses.add(label);
  }

  function visitFile(path) {
    if (!/\.(ts|mjs)$/.test(path)) parts.push(checkout.text(path));
    else if (followsImports) {
      const { declarations, effects } = checkout.module(path);
      for (const node of [...effects, ...declarations.values()]) visitNode(path, node);
    }
  }

  for (const shape of shapes) visitShape(start, shape);
  if (checkout.has(`${start}.snapshot`)) visitFile(`${start}.snapshot`);
  return { digest: hash("sha1", parts.join()), uses };
}
