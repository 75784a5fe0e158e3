// Lists what the entry points export, through the compiler's API. A line states one fact, such as one member of a type or
// one alternative of a union, so that most compatible changes only add lines.
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { API, ModifierFlags, SignatureKind, SymbolFlags, TypeFormatFlags } from "typescript/sync";
import { entriesOf } from "../package/project.mjs";

const FORMAT = TypeFormatFlags.NoTruncation | TypeFormatFlags.UseAliasDefinedOutsideCurrentScope;
const HIDDEN = ModifierFlags.Private | ModifierFlags.Protected;

/**
 * @param {string} root a checkout
 * @returns {string[]} a line for each export of each entry point, and the lines of each exported symbol
 */
export function exportLines(root) {
  const entries = entriesOf(JSON.parse(readFileSync(join(root, "package.json"), "utf8")));
  const fileOf = (entry) => join(root, "src", `${entry}.ts`);
  const api = new API({ cwd: root });
  try {
    const { options } = api.parseConfigFile(join(root, "tsconfig.json"));
    const { checker } = api.createProgram([...entries.values()].map(fileOf), options).getProject();
    const described = new Set();
    return [...entries].flatMap(([specifier, entry]) =>
      checker.getExportsOfModule(checker.getSymbolOfSourceFile(fileOf(entry))).flatMap((exported) => {
        const symbol = exported.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(exported) : exported;
        if (checker.isUnknownSymbol(symbol)) throw new Error(`${exported.name} of ${specifier} does not compile`);
        const line = `export ${specifier} ${symbol.flags & SymbolFlags.Value ? "" : "type "}${exported.name}`;
        if (described.has(symbol)) return [line];
        described.add(symbol);
        return [line, ...symbolLines(checker, exported.name, symbol).map((each) => `api ${each}`)];
      }),
    );
  } finally {
    api.close();
  }
}

function symbolLines(checker, name, symbol) {
  const lines = [];
  if (symbol.flags & SymbolFlags.Type) lines.push(...typeLines(checker, name, checker.getDeclaredTypeOfSymbol(symbol)));
  if (symbol.flags & SymbolFlags.Value) {
    const type = checker.getTypeOfSymbol(symbol);
    const owner = symbol.flags & SymbolFlags.Type ? `(typeof ${name})` : name;
    const members = type.isObjectType() ? memberLines(checker, owner, type) : [];
    const isDescribed = members.length > 0 || symbol.flags & SymbolFlags.Class;
    lines.push(...(isDescribed ? members : [`${name}: ${checker.typeToString(type, undefined, FORMAT)}`]));
  }
  return lines;
}

function typeLines(checker, name, type) {
  if (type.isUnionType()) return type.getTypes().flatMap((each) => alternativeLines(checker, name, each));
  const members = type.isObjectType() || type.isIntersectionType() ? memberLines(checker, name, type) : [];
  if (members.length > 0 || type.isClassOrInterface()) return members;
  return [`${name} = ${checker.typeToString(type, undefined, FORMAT | TypeFormatFlags.InTypeAlias)}`];
}

function alternativeLines(checker, name, type) {
  const members = type.isObjectType() || type.isIntersectionType() ? memberLines(checker, name, type) : [];
  return members.length > 0 ? members : [`${name} = ${checker.typeToString(type, undefined, FORMAT)}`];
}

/** Inherited members are included, so moving one to a base type changes no line. */
function memberLines(checker, name, type) {
  const properties = checker.getPropertiesOfType(type).filter(isPublic);
  return [
    ...signatureLines(checker, name, type, SignatureKind.Call),
    ...signatureLines(checker, `${name}.new`, type, SignatureKind.Construct),
    ...properties.flatMap((property) => {
      // The name of a member such as [Symbol.dispose] ends with a number that differs between runs.
      const key = property.name.replace(/^__@(\w+)@\d+$/, "[$1]");
      const member = `${name}.${key}${property.flags & SymbolFlags.Optional ? "?" : ""}`;
      const value = checker.getNonMissingTypeOfSymbol(property);
      if (property.flags & SymbolFlags.Method) return signatureLines(checker, member, value, SignatureKind.Call);
      return [`${member}: ${checker.typeToString(value, undefined, FORMAT)}`];
    }),
  ];
}

function signatureLines(checker, name, type, kind) {
  return checker
    .getSignaturesOfType(type, kind)
    .filter(({ declaration }) => declaration !== undefined && isPublicDeclaration(declaration))
    .map((signature) => `${name}${checker.signatureToString(signature, undefined, FORMAT).replace(/^new /, "")}`);
}

function isPublic(property) {
  if (/^(__)?#/.test(property.name) || property.flags & SymbolFlags.Prototype) return false;
  return property.declarations.every(isPublicDeclaration);
}

/** False for a member of a built-in type, such as `Error`, and for one that is private or marked `@internal`. */
function isPublicDeclaration(handle) {
  if (handle.path.includes("/node_modules/")) return false;
  const node = handle.resolve();
  const comment = node.getSourceFile().text.slice(node.pos, node.getStart());
  return !(node.modifierFlags & HIDDEN) && !comment.includes("@internal");
}
