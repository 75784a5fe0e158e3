// Checks that pure modules do not use globals for time, randomness, timers, the process or promises. The same applies
// to modules that do I/O through environment.ts, except that they may use promises. The check reads the syntax tree, so
// it ignores comments, strings, and properties that have the name of a global, such as `options.process`.
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";
import ts from "typescript";
import { EXCEPTIONS, isPure, isThroughPorts, PORTS } from "./layers.mjs";

/** Globals that expose time, randomness or the host, or that schedule callbacks. */
const FORBIDDEN = new Set(
  `Date Temporal performance Intl crypto setTimeout setInterval setImmediate clearTimeout clearInterval clearImmediate
  queueMicrotask requestAnimationFrame Promise AsyncIterator process Buffer require module global globalThis window self
  console fetch WebSocket XMLHttpRequest Worker MessageChannel BroadcastChannel navigator WeakRef FinalizationRegistry
  SharedArrayBuffer Atomics eval Function`.split(/\s+/),
);
/** The forbidden globals that `THROUGH_PORTS` modules may use, because awaiting a result performs no I/O. */
const ASYNC_GLOBALS = new Set(["Promise", "AsyncIterator"]);
// Types have no effect at run time, so only those that put time, asynchrony or a Node API into a signature are
// forbidden.
const FORBIDDEN_TYPES = new Set([
  "Promise",
  "PromiseLike",
  "AsyncIterable",
  "AsyncIterator",
  "AsyncGenerator",
  "Buffer",
  "Date",
]);

/**
 * @param {string} root the directory that contains src/
 * @returns {{ problems: string[], files: number }} one line per problem, with its location, and the number of pure
 * files
 */
export function checkPurity(root) {
  const files = globSync("src/**/*.ts", { cwd: root }).map((file) => file.replaceAll("\\", "/"));
  const pure = files.filter(isPure).sort();
  const ported = files.filter(isThroughPorts).sort();
  const text = (file) => readFileSync(join(root, file), "utf8");
  const problems = [
    ...pure.flatMap((file) => findImpurities(file, text(file))),
    ...ported.flatMap((file) => findBypasses(file, text(file))),
  ];
  return { problems, files: pure.length };
}

/**
 * Finds uses of globals that bypass the interfaces of environment.ts. Ignores names that the file declares itself, such
 * as a parameter named `process`.
 *
 * @param {string} file the path, for messages and for looking up exceptions
 * @param {string} text TypeScript source
 * @returns {string[]} one line per violation
 */
export function findBypasses(file, text) {
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true);
  const problems = [];
  const declared = declaredIn(source);
  const visit = (node) => {
    const construct = globalOf(node, source);
    if (
      construct !== null &&
      !ASYNC_GLOBALS.has(construct) &&
      !declared.has(construct) &&
      !(EXCEPTIONS[file] ?? []).includes(construct)
    ) {
      const position = positionOf(node, source);
      problems.push(`${file}:${position}: ${construct} bypasses the simulator: use the interfaces of environment.ts`);
    }
    ts.forEachChild(node, visit);
  };
  visit(source);
  return problems;
}

/** Returns the names of all variables and parameters that the file declares. */
function declaredIn(source) {
  const names = new Set();
  const visit = (node) => {
    const binds = ts.isVariableDeclaration(node) || ts.isParameter(node) || ts.isBindingElement(node);
    if (binds && ts.isIdentifier(node.name)) names.add(node.name.text);
    ts.forEachChild(node, visit);
  };
  visit(source);
  return names;
}

/** Returns the forbidden global that `node` uses at run time, or null if there is none. */
function globalOf(node, source) {
  if (ts.isIdentifier(node)) {
    if (ts.isTypeReferenceNode(node.parent) || ts.isExpressionWithTypeArguments(node.parent)) return null;
    return FORBIDDEN.has(node.text) && !isMemberName(node) ? node.text : null;
  }
  if (ts.isPropertyAccessExpression(node)) {
    return node.expression.getText(source) === "Math" && node.name.text === "random" ? "Math.random" : null;
  }
  if (ts.isElementAccessExpression(node)) return node.expression.getText(source) === "Math" ? "Math[...]" : null;
  if (ts.isVariableDeclaration(node)) return node.initializer?.getText(source) === "Math" ? "an alias of Math" : null;
  return null;
}

function positionOf(node, source) {
  const { line, character } = source.getLineAndCharacterOfPosition(node.getStart(source));
  return `${line + 1}:${character + 1}`;
}

/**
 * Finds the globals, types and syntax that a pure module must not use, and exceptions that the file does not need.
 *
 * @param {string} file the path, for messages and for looking up exceptions
 * @param {string} text TypeScript source
 * @returns {string[]} one line per violation
 */
export function findImpurities(file, text) {
  const source = ts.createSourceFile(file, text, ts.ScriptTarget.Latest, true);
  const problems = [];
  const excepted = EXCEPTIONS[file] ?? [];
  const used = new Set();
  const report = (node, construct) => {
    const position = positionOf(node, source);
    problems.push(
      `${file}:${position}: ${construct} is not allowed in a pure module: pass the value in as an argument`,
    );
  };
  const visit = (node) => {
    const construct = globalOf(node, source);
    if (construct !== null) {
      if (excepted.includes(construct)) used.add(construct);
      else report(node, construct);
    } else if (ts.isIdentifier(node)) {
      const isType = ts.isTypeReferenceNode(node.parent) || ts.isExpressionWithTypeArguments(node.parent);
      if (isType && FORBIDDEN_TYPES.has(node.text) && file !== PORTS) report(node, node.text);
    } else if (ts.isAwaitExpression(node) || (ts.isForOfStatement(node) && node.awaitModifier !== undefined)) {
      report(node, "await");
    } else if (node.kind === ts.SyntaxKind.AsyncKeyword) {
      report(node, "async");
    } else if (node.kind === ts.SyntaxKind.ImportKeyword && ts.isCallExpression(node.parent)) {
      report(node, "import()");
    } else if (ts.isMetaProperty(node) && node.keywordToken === ts.SyntaxKind.ImportKeyword) {
      report(node, "import.meta");
    }
    ts.forEachChild(node, visit);
  };
  visit(source);
  for (const name of excepted) {
    if (!used.has(name)) problems.push(`${file}: no longer uses ${name}; remove the exception from tools/layers.mjs`);
  }
  return problems;
}

/** Returns true if the identifier is the name of a property or member, and so does not refer to a global. */
function isMemberName(node) {
  const parent = node.parent;
  if (ts.isPropertyAccessExpression(parent) || ts.isMetaProperty(parent)) return parent.name === node;
  if (ts.isQualifiedName(parent)) return parent.right === node;
  if (ts.isShorthandPropertyAssignment(parent)) return false;
  if (ts.isBindingElement(parent)) return parent.propertyName === node;
  return (
    (ts.isClassElement(parent) || ts.isTypeElement(parent) || ts.isObjectLiteralElementLike(parent)) &&
    parent.name === node
  );
}
