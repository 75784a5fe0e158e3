// Moves functions and classes out of a bundled ES module, into CommonJS files that load on the first call.
//
// A declaration moves only if code outside its feature does nothing but call or construct it. That code gets a stub, which
// loads the file and is then replaced. Exported names never move, so nothing can observe a stub's identity. The analysis
// goes by names and ignores scopes: a local variable with the same name can only keep a declaration from moving.
import { requireTool } from "./project.mjs";

const { parseAst } = requireTool("rolldown/parseAst");

/**
 * @param {string} code a chunk in which a comment with its path precedes each source module
 * @param {Record<string, RegExp>} features the source paths of each feature
 * @param {string[]} eager functions and classes that stay, with everything that their bodies or constructors call
 * @returns {{ main: string, files: Record<string, string> }} the remaining chunk, and each feature's file. The
 *   chunk calls `features$.NAME()` to get a file's export.
 */
export function splitChunk(code, features, eager) {
  const statements = readStatements(code, features);
  keepUnmovable(statements, eager);
  const textOf = (list) => list.map(({ text }) => text).join("");
  const main = [textOf(statements.filter(({ feature }) => !feature))];
  const files = {};
  for (const feature of Object.keys(features)) {
    const inside = statements.filter((statement) => statement.feature === feature);
    const outside = statements.filter((statement) => statement.feature !== feature);
    if (inside.length === 0) throw new Error(`no code of the feature "${feature}" can move: update lazy-features.mjs`);
    const [usedInside, usedOutside] = [inside, outside].map((list) => new Set(list.flatMap(({ uses }) => [...uses])));
    const stubs = inside.filter(({ names }) => usedOutside.has(names[0]));
    const inputs = `{ ${[...usedInside.intersection(new Set(outside.flatMap(({ names }) => names)))].join(", ")} }`;
    const outputs = `{ ${stubs.map(({ names }) => names[0]).join(", ")} }`;
    files[feature] =
      `"use strict";\nmodule.exports = (function (${inputs}) {${textOf(inside)}\nreturn ${outputs};\n});\n`;
    main.push(
      // Declared last, so that a call during the import throws instead of copying bindings that are still undefined.
      `let loaded$${feature};`,
      `function load$${feature}() { loaded$${feature} ??= (${outputs} = features$.${feature}()(${inputs})); }`,
      ...stubs.map(
        ({ names: [name], isClass }) =>
          `function ${name}(...$) { load$${feature}(); return ${isClass ? "new " : ""}${name}(...$); }`,
      ),
    );
  }
  return { main: main.join("\n"), files };
}

/** Describes each top-level statement. `feature` is set if it declares a function or class of one. */
function readStatements(code, features) {
  let path = "";
  return parseAst(code).body.map((node, index, body) => {
    const from = body[index - 1]?.end ?? 0;
    path =
      code
        .slice(from, node.start)
        .match(/(?<=^\/\/ )\S+\.m?[jt]s$/gm)
        ?.at(-1) ?? path;
    const value = node.declarations?.length === 1 ? node.declarations[0].init : node;
    const isClass = value?.type === "ClassExpression" || value?.type === "ClassDeclaration";
    const isDefinition = isClass || node.type === "FunctionDeclaration";
    const ids =
      node.type === "ImportDeclaration"
        ? node.specifiers.map(({ local }) => local)
        : (node.declarations ?? [node]).map(({ id }) => id);
    const statics = isClass
      ? value.body.body.filter((m) => m.type === "StaticBlock" || (m.static && m.type === "PropertyDefinition"))
      : [];
    const references = referencesIn(node);
    const canMove = isDefinition && statics.length === 0 && !references.needsModule;
    return {
      ...references,
      text: code.slice(from, node.end),
      names: [...referencesIn(ids).uses],
      isClass,
      // TypeScript forbids assigning to a function or class.
      isConstant: isDefinition || node.kind === "const" || node.type === "ImportDeclaration",
      callsOnImport: directCalls(isClass ? [statics, value.superClass] : node),
      callsWhenCalled: directCalls(
        isClass
          ? value.body.body.map((member) => (member.kind === "constructor" ? member.value.body : member))
          : [value?.params, value?.body],
      ),
      feature: canMove ? Object.keys(features).find((name) => features[name].test(path)) : undefined,
    };
  });
}

/** Returns the names that a syntax tree calls or constructs outside its nested functions. */
function directCalls(node) {
  if (node === null || typeof node !== "object" || node.type?.includes("Function")) return [];
  return [node.callee?.name ?? [], ...Object.values(node).map(directCalls)].flat();
}

/** Returns the names in a syntax tree: all of them, those used other than in a call, and those assigned. */
function referencesIn(tree) {
  const found = { uses: new Set(), values: new Set(), assigns: new Set(), needsModule: false };
  const visit = (node, role, isTarget) => {
    if (node === null || typeof node !== "object") return;
    if (node.type === "ImportExpression" || node.meta?.name === "import") found.needsModule = true;
    if (node.type === "Identifier") {
      found.uses.add(node.name);
      if (role !== "callee") found.values.add(node.name);
      if (isTarget) found.assigns.add(node.name);
      return;
    }
    for (const [key, child] of Object.entries(node)) {
      if ((key === "key" || key === "property") && !node.computed) continue;
      const assigns =
        node.type === "UpdateExpression" || (key === "left" && /^(AssignmentExpression|For)/.test(node.type));
      visit(child, key, assigns || (isTarget && !/^(MemberExpression|VariableDeclaration)$/.test(node.type)));
    }
  };
  visit(tree, "", false);
  return found;
}

/** Clears `feature` on the declarations that must stay in the chunk. */
function keepUnmovable(statements, eager) {
  const byName = new Map(statements.flatMap((statement) => statement.names.map((name) => [name, statement])));
  const declarationsOf = (names) => [...names].flatMap((name) => byName.get(name) ?? []);

  const runEarly = new Set(declarationsOf([...eager, ...statements.flatMap(({ callsOnImport }) => callsOnImport)]));
  for (const statement of runEarly) {
    statement.feature = undefined;
    for (const callee of declarationsOf(statement.callsWhenCalled)) runEarly.add(callee);
  }

  // A feature receives copies of the chunk's bindings, so it would miss an assignment.
  const assigned = statements.flatMap(({ assigns }) => [...assigns]);
  const variables = new Set(assigned.filter((name) => byName.get(name)?.isConstant === false));
  for (const statement of statements) if (!statement.uses.isDisjointFrom(variables)) statement.feature = undefined;

  const pending = [...statements];
  for (const { values, feature } of pending) {
    for (const used of declarationsOf(values)) {
      if (used.feature === undefined || used.feature === feature) continue;
      used.feature = undefined;
      pending.push(used);
    }
  }
}
