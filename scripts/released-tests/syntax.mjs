// Parses a module, and reduces code to what decides its behaviour.
import { hash } from "node:crypto";
import { createRequire } from "node:module";

const { parseAst } = createRequire(new URL("../../tools/package.json", import.meta.url))("rolldown/parseAst");

const IGNORED_KEYS = new Set(
  "start end raw shorthand typeAnnotation typeArguments typeParameters returnType implements readonly".split(" "),
);
const TYPE_WRAPPER = /^(TSAs|TSSatisfies|TSNonNull|Parenthesized)Expression$/;
const TYPE_DECLARATION = /^TS(InterfaceDeclaration|TypeAliasDeclaration|DeclareFunction)$/;
/** Maps calls to the position of the argument that only describes them. */
const DESCRIPTIONS = new Map([
  ...["test", "it", "describe", "suite"].map((name) => [name, 0]),
  ...["equal", "notEqual", "deepEqual", "match", "rejects", "throws"].map((name) => [`assert.${name}`, 2]),
  ["assert.ok", 1],
]);

const modules = new Map();
const shapes = new WeakMap();

/**
 * @typedef {object} Module
 * @property {string} text
 * @property {object[]} body
 * @property {Map<string, object>} declarations the top-level declaration of each name
 * @property {Map<string, { from: string, name: string }>} imports by local name
 * @property {Map<string, { from?: string, name: string }>} exports by exported name
 * @property {string[]} stars the specifiers of `export *`
 * @property {object[]} effects the statements that declare nothing
 */

/** @returns {Module} */
export function parseModule(text, path) {
  if (modules.has(text)) return modules.get(text);
  const { body } = parseAst(text, { lang: "ts" }, path);
  const module = {
    text,
    body,
    declarations: new Map(),
    imports: new Map(),
    exports: new Map(),
    stars: [],
    effects: [],
  };
  for (const statement of body) addStatement(module, statement);
  modules.set(text, module);
  return module;
}

function addStatement(module, statement) {
  const node = statement.declaration ?? statement;
  const isValue = ({ importKind, exportKind }) => (importKind ?? exportKind) !== "type";
  if (!isValue(statement) || TYPE_DECLARATION.test(node.type)) return;
  const from = node.source?.value;
  if (node.type === "ImportDeclaration" && node.specifiers.length > 0) {
    for (const { local, imported } of node.specifiers.filter(isValue)) {
      module.imports.set(local.name, { from, name: imported?.name ?? "*" });
    }
  } else if (node.type === "ExportAllDeclaration") {
    module.stars.push(from);
  } else if (node.type === "ExportNamedDeclaration") {
    for (const { local, exported } of node.specifiers.filter(isValue)) {
      module.exports.set(exported.name, { from, name: local.name });
    }
  } else if (declaredBy(node).length === 0) {
    module.effects.push(node);
  }
  for (const name of declaredBy(node)) {
    module.declarations.set(name, node);
    if (node !== statement) module.exports.set(name, { name });
  }
}

/** Returns the names that a statement declares. */
export function declaredBy(statement) {
  const node = statement.declaration ?? statement;
  return (node.declarations ?? [node]).flatMap(({ id }) => (id ? shapeOf(id).names : []));
}

/** Returns the name of a call's function, such as `test` or `assert.equal`. */
export function calleeOf({ callee }) {
  return callee?.type === "MemberExpression" ? `${callee.object.name}.${callee.property.name}` : callee?.name;
}

/**
 * Hashes code without its comments, formatting, types, test titles, assertion messages and names of variables.
 * @param {object} [omitted] a part of the code to leave out
 * @returns {{ digest: string, names: string[], strings: string[] }} with the variables in order of appearance
 */
export function shapeOf(root, omitted) {
  if (omitted === undefined && shapes.has(root)) return shapes.get(root);
  const names = new Map();
  const strings = [];
  let text = "";
  const visit = (node) => {
    if (node === null || typeof node !== "object") text += typeof node === "string" ? JSON.stringify(node) : `${node},`;
    else if (Array.isArray(node)) {
      text += "(";
      for (const item of node) visit(item);
      text += ")";
    } else if (node === omitted || TYPE_DECLARATION.test(node.type)) return;
    else if (TYPE_WRAPPER.test(node.type)) visit(node.expression);
    else if (node.type === "Identifier") {
      if (!names.has(node.name)) names.set(node.name, names.size);
      text += `$${names.get(node.name)}`;
    } else visitParts(node);
  };
  const visitParts = (node) => {
    if (node.type === "Literal" && typeof node.value === "string") strings.push(node.value);
    if (node.type === "TemplateElement") strings.push(node.value.raw);
    text += "(";
    for (const key in node) {
      if (IGNORED_KEYS.has(key)) continue;
      if ((key === "key" || key === "property") && !node.computed) visit(node[key].name ?? node[key].value);
      else if (key === "arguments") visit(node.arguments.filter((_, at) => !isDescription(node, at)));
      else visit(node[key]);
    }
    text += ")";
  };
  visit(root);
  const shape = { digest: hash("sha1", text), names: [...names.keys()], strings };
  if (omitted === undefined) shapes.set(root, shape);
  return shape;
}

function isDescription(call, position) {
  return DESCRIPTIONS.get(calleeOf(call)) === position && call.arguments[position].type.endsWith("Literal");
}

/** Yields a node and all nodes in it. */
export function* nodesIn(node) {
  if (node.type !== undefined) yield node;
  for (const child of Object.values(node)) if (child !== null && typeof child === "object") yield* nodesIn(child);
}

/** Applies `[node, replacement]` pairs, and keeps the line numbers. A node within a replaced one is ignored. */
export function replaceNodes(text, replacements) {
  let result = "";
  let position = 0;
  for (const [{ start, end }, replacement] of replacements.toSorted(([a], [b]) => a.start - b.start)) {
    if (start < position) continue;
    result += text.slice(position, start) + replacement + text.slice(start, end).replaceAll(/[^\n]/g, "");
    position = end;
  }
  return result + text.slice(position);
}
