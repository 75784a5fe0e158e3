/** Generates TypeScript that compiles only if the current declarations are compatible with a release's. */
import assert from "node:assert/strict";
import { globSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";

/** Types that data flows through in one direction only. Any other type must stay assignable in both. */
export interface OneWayTypes {
  /** Types that are only passed to the library, so they may accept more values. */
  readonly inputs: RegExp;
  /** Types that are only returned by the library, so they may gain required members. */
  readonly outputs: RegExp;
  /** Members of classes and outputs, by type name, that a stub of this release no longer has to match. */
  readonly outputMembers: Readonly<Record<string, readonly string[]>>;
}

export interface Exported {
  readonly name: string;
  /** The .d.ts file that declares it. */
  readonly file: string;
}

/** Types that are still exported, but that the other declarations have replaced with a stricter type. */
const SUCCESSORS: Readonly<Record<string, string>> = { RetryPolicy: "RetryOptions", StepRetry: "StepRetryOptions" };

const PRELUDE = `
type Assignable<From extends To, To> = [From, To];
type MemberNames<T> = T extends object ? keyof T : never;
// TypeScript compares the parameters of methods bivariantly, and those of function types strictly.
type Call<F> = F extends (...args: infer A) => unknown ? (...args: A) => unknown : unknown;
// Mapping unknown would give {}, to which unknown is not assignable.
type Calls<T> = unknown extends T ? unknown : { [K in keyof T]: Call<T[K]> };
// An index signature hides the declared names from keyof.
type Names<T> = keyof { [K in keyof T as string extends K ? never : number extends K ? never : K]: 1 };
type Picked<T, K> = Pick<T, K & keyof T>;
type OptionalNames<T, K> = K extends unknown ? ({} extends Picked<T, K> ? K : never) : never;
`;

/**
 * Rewrites the release's .d.ts files so that each exported declaration refers to the current version of the other exported
 * types. Each is then compared on its own, and a new method on one class does not fail every type that mentions it.
 *
 * @param entries import specifier to the release's .d.ts file for it
 * @returns the checks, one per line
 */
export function compatibilityChecks(entries: Readonly<Record<string, string>>, oneWay: OneWayTypes): string {
  const lines = [PRELUDE];
  const seen = new Set<string>();
  // Read all entry points before any file is rewritten.
  const all = Object.entries(entries).map(([specifier, entry]) => ({ specifier, exports: exportsOf(entry) }));
  for (const [index, { specifier, exports }] of all.entries()) {
    for (const exported of exports) {
      lines.push(`import type { ${exported.name} as ${exported.name}_${index} } from "${specifier}";`);
      // The key includes the file, because names are not unique: each backend has its own `connect`.
      const declaration = `${exported.file} ${exported.name}`;
      if (!seen.has(declaration)) lines.push(...checksOf(exported, specifier, oneWay, `${exported.name}$${index}`));
      seen.add(declaration);
    }
  }
  return lines.join("\n");
}

/**
 * Turns internal classes of a release into `any`, so that their members are not compared.
 *
 * @param entries import specifier to the release's .d.ts file for it
 */
export function eraseClasses(entries: Readonly<Record<string, string>>, names: readonly string[]): void {
  const exported = Object.values(entries).flatMap(exportsOf);
  assert.deepEqual(
    exported.filter(({ name }) => names.includes(name)),
    [],
    "an exported class must be compared",
  );
  const declaration = new RegExp(`^export declare class (${names.join("|")})\\b(?=(<[^>]*>|))`, "gm");
  for (const file of globSync(join(dirname(entries.quorate ?? ""), "**/*.d.ts"))) {
    const source = readFileSync(file, "utf8");
    writeFileSync(file, source.replace(declaration, "export type $1$2 = any;\ndeclare class Erased$1"));
  }
}

/**
 * Returns a line for each method of an exported class or interface, which exports the method with an inferred type.
 *
 * @param entries import specifier to the .d.ts file for it
 */
export function exportedMethods(entries: Readonly<Record<string, string>>): string[] {
  const lines = new Map<string, string>();
  for (const [specifier, entry] of Object.entries(entries)) {
    for (const { name, file } of exportsOf(entry)) {
      const source = readFileSync(file, "utf8");
      const declared = declarationOf(name).exec(source);
      if (declared === null || !/class|interface/.test(declared[2] ?? "")) continue;
      const samples = declared[3]?.replace(/<.*?>/g, "").replace(/[^,]+/g, "any");
      const type = `import("${specifier}").${name}${samples === undefined ? "" : `<${samples}>`}`;
      const body = source.slice(declared.index, source.indexOf("\n}", declared.index));
      for (const [, method] of body.matchAll(/^ {4}(?!constructor|new\b)(\w+)[<(]/gm)) {
        const key = `${file} ${name} ${method}`;
        if (!lines.has(key)) lines.set(key, `export const m${lines.size} = (of: ${type}) => of.${method};`);
      }
    }
  }
  return [...lines.values()];
}

export function exportsOf(entry: string): Exported[] {
  const statements = readFileSync(entry, "utf8").match(/^export .*/gm) ?? [];
  return statements.flatMap((statement) => {
    const [, all] = /^export (?:type )?\* from "(.*)\.[jt]s";/.exec(statement) ?? [];
    if (all !== undefined) return exportsOf(join(dirname(entry), `${all}.d.ts`));
    const [, list, declared] =
      /^export (?:(?:type )?\{(.*)\}|(?:declare )?(?:abstract )?\w+ (\w+))/.exec(statement) ?? [];
    const names = list ?? declared;
    assert.ok(names !== undefined, `${entry}: expected a declaration or re-export, found ${statement}`);
    return (names.replaceAll("type ", "").match(/\w+/g) ?? []).map((name) => ({
      name,
      file: declaringFile(entry, name),
    }));
  });
}

/** Returns the .d.ts file that declares `name`, by following imports and re-exports from `file`. */
function declaringFile(file: string, name: string): string {
  const source = readFileSync(file, "utf8");
  if (declarationOf(name).test(source)) return file;
  const [, path] = new RegExp(`^(?:import|export) .*\\b${name}\\b.* from "(.*)\\.[jt]s";`, "m").exec(source) ?? [];
  assert.ok(path !== undefined, `${file} does not declare ${name}`);
  return declaringFile(join(dirname(file), `${path}.d.ts`), name);
}

function declarationOf(name: string): RegExp {
  return new RegExp(
    `^(export (?:declare )?(?:abstract )?(class|interface|type|function|const)) ${name}\\b(?=<((?:[^<>]|<[^<>]*>)*)>|)`,
    "gm",
  );
}

/** A stub of a method that returns `this` must return an instance, and an instance has the current class. */
function returnCurrentThis(source: string, name: string): string {
  const body = new RegExp(`^export declare class ${name}\\b(<[^>]*>|)[^]*?^}`, "m");
  return source.replace(body, (text, parameters: string) =>
    text.replaceAll("): this;", `): this & ${name}${parameters.replace(/ (?:=|extends) [^,>]*/g, "")};`),
  );
}

/** Renames the release's `Name` to `ReleasedName`. The other declarations then get `Name` from `specifier`. */
export function redirect({ name, file }: Exported, specifier: string): void {
  const source = returnCurrentThis(readFileSync(file, "utf8"), name);
  const reexport = `import { ${SUCCESSORS[name] ?? name} as ${name} } from "${specifier}";\nexport { ${name} };\n`;
  writeFileSync(file, source.replace(declarationOf(name), `$1 Released${name}`) + reexport);
}

/** @param local a name for the export that is unique among the checks */
function checksOf({ name, file }: Exported, specifier: string, oneWay: OneWayTypes, local: string): string[] {
  const declared = [...readFileSync(file, "utf8").matchAll(declarationOf(name))];
  redirect({ name, file }, specifier);

  const pairs: string[] = [];
  for (const [, , kind, parameters] of declared) {
    if (kind === "function" || kind === "const") {
      pairs.push(`typeof ${local}, typeof Released${local}`);
      continue;
    }
    const samples = parameters
      ?.replace(/<.*?>/g, "")
      .split(",")
      .map((text, index) => (/extends/.test(text) ? "any" : `{ t${index}: 1 }`));
    const current = samples === undefined ? local : `${local}<${samples.join(", ")}>`;
    const released = `Released${current}`;
    if (kind === "class") {
      // TypeScript would infer `unknown` for a type parameter that the constructor's arguments do not mention.
      const value = samples?.includes("any") ? local : current;
      pairs.push(`typeof ${value}, typeof Released${value}`);
    }
    // Assignability alone misses the removal of an optional member.
    pairs.push(`MemberNames<${released}>, MemberNames<${current}>`);
    // It also misses an optional member that an index signature has replaced, which `Pick` makes required.
    if (kind !== "class" && !oneWay.outputs.test(name)) {
      pairs.push(`OptionalNames<${released}, Names<${released}>>, OptionalNames<${current}, Names<${released}>>`);
    }
    if (!oneWay.inputs.test(name)) pairs.push(`${current}, ${released}`, `${current}, Calls<${released}>`);
    if (kind !== "class" && !oneWay.outputs.test(name)) {
      pairs.push(`${released}, ${current}`);
      continue;
    }
    // A program cannot implement all of a class or an output, but it can stub its members.
    const excluded = oneWay.outputMembers[name]?.map((member) => `"${member}"`).join(" | ") ?? "never";
    pairs.push(`${released}, Pick<${current}, Exclude<keyof ${released}, ${excluded}>>`);
  }
  return [
    `import type { ${name} as ${local} } from "${specifier}";`,
    `import type { Released${name} as Released${local} } from ${JSON.stringify(file.replace(/\.d\.ts$/, ".js"))};`,
    ...pairs.map((pair) => `{ type Check = Assignable<${pair}>; }`),
  ];
}
