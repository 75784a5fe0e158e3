/**
 * Generates stubs and wrappers of every public function and method of the two latest releases. Each that compiles on its
 * release must compile on the working tree. Assignability does not show that: it accepts any matching overload, while
 * `Parameters<>`, `ReturnType<>` and mocking libraries see only the last one.
 */
import assert from "node:assert/strict";
import { cpSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { type Callable, callablesOf, distinctExports } from "./callables.ts";
import { currentDeclarations, releasedDeclarations, typeCheck } from "./compiler.ts";
import { redirect } from "./declarations.ts";
import { copyRelease, missingHistory, releases } from "./releases.ts";

// A generic alias would hide breaks, because the compiler relates two of its instances by their type arguments.
const WRITTEN = "((...all: Parameters<Written>) => ReturnType<Written>)";
const DERIVED = "((...all: Parameters<Real>) => ReturnType<Real>)";

/**
 * What a program does with a function `real` of the type `Real`. `Written` is its released declaration, and stands for the
 * program's own annotations. `names` lists as many parameters as the last overload has.
 */
const FORMS = {
  arguments: () => "(all: Parameters<Written>) => real(...all)",
  parameters: () => "(all: Parameters<Written>): Parameters<Real> => all",
  result: () => "(result: ReturnType<Real>): ReturnType<Written> => result",
  // As with mockImplementation() in Jest and Vitest.
  "mock implementation": () => `(stub: ${WRITTEN}): ${DERIVED} => stub`,
  "annotated stub": () => `(stub: ${WRITTEN}): Real => stub`,
  "inferred stub": (names: string) => `(stub: ${WRITTEN}): Real => (${names}) => stub(${names})`,
  // `Parameters<>` is `never` for a readonly rest parameter.
  "inferred spy": (names: string) => `(spy: Written): Real => (${names}) => spy(${names})`,
  "derived stub": () => `(stub: ${DERIVED}): Real => stub`,
  "derived wrapper": () => "(...all: Parameters<Real>): ReturnType<Real> => real(...all)",
  "inferred wrapper": (names: string) => `(): Real => (${names}) => real(${names})`,
};

/** The checks of a release that cannot hold together with those of an earlier one, whose form wins. */
const CONFLICTS: Readonly<Record<string, readonly string[]>> = {
  // In `Parameters<>`, the option `errors` is a list in 0.8, and a list or an object in 0.9.
  b14e5d9: [
    "quorate Tasks.type: parameters",
    "quorate Tasks.type<any, any>: parameters",
    "quorate/nestjs ProcessTask: parameters",
  ],
};

interface Check {
  readonly title: string;
  /** One line. */
  readonly code: string;
}

function checksOf({ owner, isValue, constraints, path, signatures }: Callable): Check[] {
  const samples = constraints.map((hasConstraint, at) => (hasConstraint ? "any" : `{ t${at}: 1 }`));
  const typeOf = (module: string, name: string): string =>
    path.reduce(
      (type, key) => `NonNullable<${type}[${JSON.stringify(key)}]>`,
      `${isValue ? "typeof " : ""}import(${JSON.stringify(module)}).${name}${samples.length > 0 ? `<${samples.join()}>` : ""}`,
    );
  const real = typeOf(owner.specifier, owner.name);
  const written = typeOf(owner.file.replace(/\.d\.ts$/, ".js"), `Released${owner.name}`);
  const names = Array.from({ length: signatures.at(-1).parameters }, (_, at) => `a${at}`).join();
  // `typeof real<A, B>` keeps only the overloads that take two type arguments, so another one may be the last.
  const maxTypeArguments = signatures.length > 1 ? Math.max(...signatures.map((one) => one.typeParameters)) : 0;
  return Array.from({ length: maxTypeArguments + 1 }).flatMap((_, count) => {
    const given = count === 0 ? "" : `<${Array(count).fill("any").join(", ")}>`;
    const scope = `(f: ${real}, g: ${written}) => { const real = f${given}; type Real = typeof real; type Written = typeof g${given};`;
    return Object.entries(FORMS).map(([form, codeOf]) => ({
      title: `${owner.specifier} ${[owner.name, ...path].join(".")}${given}: ${form}`,
      code: `void (${scope} void (${codeOf(names)}); });`,
    }));
  });
}

/** Returns the compiler's message for each check that does not compile against the declarations in `entries`. */
async function failures(project: string, entries: Record<string, string>, checks: readonly Check[]) {
  writeFileSync(join(project, "checks.ts"), checks.map(({ code }) => code).join("\n"));
  const { code, stdout, stderr } = await typeCheck(project, entries, ["checks.ts"]);
  const failed = new Map<Check, string>();
  for (const error of stdout.split(/^(?=\S)/m).filter(Boolean)) {
    // After a syntax error, which is TS1xxx, the compiler checks no types.
    const [, line, message] = /checks\.ts\((\d+),\d+\): error (TS(?!1\d{3}:)[^]*)/.exec(error) ?? [];
    assert.ok(checks[Number(line) - 1] !== undefined, error);
    failed.set(checks[Number(line) - 1], message);
  }
  assert.equal(code === 0, failed.size === 0, stdout + stderr);
  return failed;
}

for (const release of releases().slice(-2)) {
  test(`stubs and wrappers of the functions and methods of ${release} still compile`, {
    skip: missingHistory(release),
  }, async (t) => {
    const project = copyRelease(release, ["src", "package.json", "tsconfig.json", "tsconfig.build.json"]);
    const released = releasedDeclarations(release, project);
    const callables = callablesOf(project, released);
    const [from, to] = [dirname(released.quorate), join(project, "unchanged")];
    cpSync(from, to, { recursive: true });
    const unchanged = Object.fromEntries(
      Object.entries(released).map(([name, file]) => [name, file.replace(from, to)]),
    );
    for (const exported of distinctExports(released)) redirect(exported, exported.specifier);

    const checks = callables.flatMap(checksOf);
    const onTree = await failures(project, currentDeclarations(), checks);
    const onRelease = await failures(project, unchanged, [...onTree.keys()]);
    t.diagnostic(`${callables.length} functions, ${checks.length} checks, ${onRelease.size} invalid on the release`);
    // Not every form suits every function, but a fault of the generator would fail most checks on both versions.
    assert.ok(
      onRelease.size < checks.length / 5,
      `${onRelease.size} of ${checks.length} checks fail on ${release} itself`,
    );
    const broken = [...onTree].filter(([check]) => !onRelease.has(check));
    const conflicts = CONFLICTS[release] ?? [];
    const unexpected = broken.filter(([{ title }]) => !conflicts.includes(title));
    assert.ok(unexpected.length === 0, unexpected.map(([{ title }, message]) => `${title}\n${message}`).join("\n"));
    const stale = conflicts.filter((title) => !broken.some(([check]) => check.title === title));
    assert.deepEqual(stale, [], "these checks compile: remove them from CONFLICTS");
  });
}
