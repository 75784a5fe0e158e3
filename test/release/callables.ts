/** Lists the public functions and methods of a release. It asks the compiler, so it also finds inherited and nested ones. */
import { writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { API, type Checker, SignatureKind, SymbolFlags, type Type } from "typescript/unstable/sync";
import { type Exported, exportsOf } from "./declarations.ts";

export interface Export extends Exported {
  readonly specifier: string;
}

export interface Callable {
  readonly owner: Export;
  /** Whether `path` starts at the exported value, such as a function or a class with static methods, or at the type. */
  readonly isValue: boolean;
  /** For each type parameter of the exported type, whether it has a constraint. */
  readonly constraints: readonly boolean[];
  /** The properties that lead from the export to the function. */
  readonly path: readonly string[];
  /** The counts of each overload. */
  readonly signatures: readonly { readonly parameters: number; readonly typeParameters: number }[];
}

/** Reaches a method such as `Quorate.a.b.method`, if the types of `a` and `b` are not exported. */
const MAX_DEPTH = 3;

/**
 * Returns each declaration once, with the first entry point that exports it.
 *
 * @param entries import specifier to the .d.ts file for it
 */
export function distinctExports(entries: Readonly<Record<string, string>>): Export[] {
  const all = Object.entries(entries).flatMap(([specifier, entry]) =>
    exportsOf(entry).map((exported) => ({ ...exported, specifier })),
  );
  return [...Map.groupBy(all, ({ file, name }) => `${file} ${name}`).values()].map(([first]) => first);
}

/** @param entries import specifier to the .d.ts file for it, inside `project` */
export function callablesOf(project: string, entries: Readonly<Record<string, string>>): Callable[] {
  const config = join(project, "callables.json");
  writeFileSync(config, JSON.stringify({ extends: "./tsconfig.json", include: [], files: Object.values(entries) }));
  const api = new API({ cwd: project });
  try {
    const [{ checker, program }] = api.updateSnapshot({ openProjects: [config] }).getProjects();
    const exports = distinctExports(entries).map((owner) => {
      const module = checker.getSymbolAtLocation(program.getSourceFile(owner.file));
      return { owner, symbol: checker.getMemberInModuleExports(module, owner.name) };
    });
    const walk = walker(checker, dirname(entries.quorate), new Set(exports.map(({ symbol }) => symbol)));
    return exports.flatMap(({ owner, symbol }) => {
      const found: Callable[] = [];
      if (symbol.flags & SymbolFlags.Value) {
        for (const one of walk(checker.getTypeOfSymbol(symbol), []))
          found.push({ owner, isValue: true, constraints: [], ...one });
      }
      if (symbol.flags & SymbolFlags.Type) {
        const parameters = symbol.declarations[0].resolve().typeParameters ?? [];
        const constraints = Array.from(parameters, ({ constraint }) => constraint !== undefined);
        for (const one of walk(checker.getDeclaredTypeOfSymbol(symbol), []))
          found.push({ owner, isValue: false, constraints, ...one });
      }
      return found;
    });
  } finally {
    api.close();
  }
}

/** Returns a function that yields the functions in a type. It skips members that are declared outside `directory`. */
function walker(checker: Checker, directory: string, exported: ReadonlySet<unknown>) {
  return function* walk(type: Type, path: string[]): Generator<Pick<Callable, "path" | "signatures">> {
    const signatures = checker.getSignaturesOfType(type, SignatureKind.Call).map((signature) => ({
      parameters: signature.parameters.length,
      typeParameters: signature.getTypeParameters().length,
    }));
    if (signatures.length > 0) yield { path, signatures };
    // An exported type gets its own walk.
    if (path.length === MAX_DEPTH || (path.length > 0 && exported.has(type.getAliasSymbol() ?? type.getSymbol())))
      return;
    for (const property of checker.getPropertiesOfType(type)) {
      const isOurs = property.declarations[0]?.path.toLowerCase().startsWith(directory.toLowerCase());
      // The compiler's name for a symbol key, such as `Symbol.asyncDispose`, starts with "__@".
      if (!isOurs || property.name.startsWith("__@")) continue;
      yield* walk(checker.getNonNullableType(checker.getTypeOfSymbol(property)), [...path, property.name]);
    }
  };
}
