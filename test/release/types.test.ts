/** Checks that programs that compiled against a release's type declarations also compile against the current ones. */
import assert from "node:assert/strict";
import { appendFileSync, cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { currentDeclarations, emptyProject, releasedDeclarations, typeCheck } from "./compiler.ts";
import { compatibilityChecks, eraseClasses, exportedMethods, type OneWayTypes } from "./declarations.ts";
import { CURRENT, copyRelease, missingHistory, releases, V0_1, V0_2, V0_4 } from "./releases.ts";

const CONTEXTS = "client/work/tasks/steps/workflow-context.d.ts";
/**
 * Types that only flow into or out of the library. Never list an interface that users implement, or a type that such an
 * interface returns.
 */
const ONE_WAY: OneWayTypes = {
  inputs: /Options$|^DefaultsVersion$/,
  outputs: /^(RunningMember|TransactionStats|QueueLength)$/,
  outputMembers: {
    // Instances of internal classes, which a program cannot create.
    RunningMember: ["replica"],
    Session: ["writes"],
  },
};

/**
 * Programs of 0.2 call members of these results that a stub of 0.1 does not supply. An exception names the releases that
 * it applies to, or it would hide the next break of the same member.
 */
const ONE_WAY_IN_0_1: OneWayTypes = {
  ...ONE_WAY,
  outputs: new RegExp(`${ONE_WAY.outputs.source}|^(KafkaGroup|RabbitMqClient)$`),
  outputMembers: {
    ...ONE_WAY.outputMembers,
    KafkaGroup: ["deadLetters", "consumer", "process"],
    RabbitMqClient: ["queue"],
  },
};

/**
 * Internal classes that the releases' declarations mention only as parameters. No entry point exports them and no public
 * call returns one, so a program cannot have an instance.
 */
const UNOBTAINABLE_CLASSES = ["Wait", "Entrance"];

/** Only `tx.on()` calls these methods, which mention an internal type. */
const UNNAMEABLE_METHODS = ["Queue", "TaskType", "TransactionTarget"].map((type) => `${type}.joinTransaction`);

const SINCE_0_3 = ["contexts-0.1.ts", "stubs-0.1.ts", "stubs-0.2.ts", "stubs-0.3.ts", "mocks-0.3.ts"];
const SINCE_0_5 = [
  ...SINCE_0_3,
  "casts-0.1.ts",
  "unions-0.1.ts",
  "retry-0.2.ts",
  "contexts-0.3.ts",
  "unions-0.3.ts",
  "stubs-0.4.ts",
  "contexts-0.4.ts",
  "contexts-0.5.ts",
];
const ALL_PROGRAMS = readdirSync(join(import.meta.dirname, "programs"));

/** The files in programs/ that compile on each release. A later release is checked with all of them. */
const PROGRAMS: Readonly<Record<string, readonly string[]>> = {
  e0cf9c7: ["stubs-0.1.ts", "contexts-0.1.ts", "unions-0.1.ts", "casts-0.1.ts"],
  "597440a": ["stubs-0.1.ts", "contexts-0.1.ts", "unions-0.1.ts", "casts-0.1.ts"],
  ec2a199: ["stubs-0.2.ts", "retry-0.2.ts", "unions-0.1.ts"],
  c2809dd: [...SINCE_0_3, "contexts-0.3.ts", "unions-0.3.ts"],
  "1eaccc7": [...SINCE_0_3, "retry-0.2.ts", "stubs-0.4.ts", "contexts-0.4.ts"],
  "1bd7da4": SINCE_0_5,
  "8c514f1": SINCE_0_5,
  "80ea05e": SINCE_0_5,
  b6b928b: [...SINCE_0_5, "stubs-0.8.ts"],
  b14e5d9: SINCE_0_5,
};

/** What a later version might add, in the way that `workflow-context.ts` prescribes. */
const LATER_MEMBERS = `
export interface RunningTask<State> extends AddedMethods<{ later<T>(this: void, value: T): [T, State] }> {}
export interface RunningStep extends AddedMethods<{ later(this: void): string }> {}
`;
const LATER_PROGRAM = `
import type { TaskModule, TaskType } from "quorate";
import { mockStep, mockTask } from "quorate/testing";
declare const mail: TaskType<string, string>;
mail.work((to, task) => task.step(task.later<string>(to)[0], (step) => step.later()));
export const handlers: TaskModule = { a: (_, task) => task.later(mockTask().later(mockStep().later())) };
`;

/** Returns mocks.ts, which uses the types of 0.1, with the types that a user of the release would write. */
function mocksOf(release: string): string {
  const source = readFileSync(join(import.meta.dirname, "programs/mocks.ts"), "utf8");
  if (V0_1.includes(release)) return source;
  return source
    .replaceAll(/\bTaskContext\b/g, V0_4.includes(release) ? "WorkflowRequestContext" : "$&")
    .replaceAll(/\bTask(?=Context|Handler)/g, V0_2.includes(release) ? "Durable" : "Workflow")
    .replaceAll(": TaskWorker", ": TaskWorker<number>");
}

/** Returns an application that has the declarations as a package, so that it can name only the exported types. */
function install(entries: Record<string, string>): string {
  const app = join(emptyProject(), "app");
  const [from, to] = [dirname(entries.quorate), join(app, "node_modules/quorate")];
  cpSync(from, to, { recursive: true });
  const exports = Object.fromEntries(
    Object.entries(entries).map(([specifier, file]) => [specifier.replace("quorate", "."), file.replace(from, ".")]),
  );
  writeFileSync(join(to, "package.json"), JSON.stringify({ name: "quorate", type: "module", exports }));
  cpSync(join(CURRENT, "tsconfig.json"), join(app, "tsconfig.json"));
  return app;
}

/**
 * A program of 0.3 assigns a `WorkflowContext` to its handler's parameter, and one of 0.4 passes that parameter on as a
 * `WorkflowRequestContext`. Both compile only if that type does not require the method. contexts-0.4.ts checks its calls.
 */
function makeReceiveRequestOptional(file: string): void {
  writeFileSync(file, readFileSync(file, "utf8").replaceAll(" receiveRequest<", " receiveRequest?<"));
}

test("a library can emit the declaration of every method that it exports with an inferred type", async () => {
  const current = currentDeclarations();
  const app = install(current);
  const lines = exportedMethods(current);
  writeFileSync(join(app, "library.ts"), lines.join("\n"));
  const { stdout, stderr } = await typeCheck(app, {}, ["library.ts"]);
  const errors = stdout.matchAll(/library\.ts\((\d+),/g);
  const methods = Array.from(errors, ([, line]) => lines[Number(line) - 1].replace(/.*"\)\.(\w+).* of(.*);/, "$1$2"));
  assert.deepEqual([...new Set(methods)].sort(), UNNAMEABLE_METHODS, stdout + stderr);
});

test("every program compiles, also after the contexts have gained members", async () => {
  const app = install(currentDeclarations());
  cpSync(join(import.meta.dirname, "programs"), join(app, "programs"), { recursive: true });
  for (const release of releases()) writeFileSync(join(app, `programs/mocks-${release}.ts`), mocksOf(release));
  const today = await typeCheck(app, {}, ["programs"]);
  assert.equal(today.code, 0, today.stdout + today.stderr);
  appendFileSync(join(app, "node_modules/quorate", CONTEXTS), LATER_MEMBERS);
  writeFileSync(join(app, "programs/later.ts"), LATER_PROGRAM);
  const later = await typeCheck(app, {}, ["programs"]);
  assert.equal(later.code, 0, later.stdout + later.stderr);
});

for (const release of releases()) {
  test(`the types, class members, stubs and examples of ${release} type-check against the current declarations`, {
    skip: missingHistory(release),
  }, async () => {
    const project = copyRelease(release);
    const released = releasedDeclarations(release, project);
    for (const program of PROGRAMS[release] ?? ALL_PROGRAMS) {
      cpSync(join(import.meta.dirname, "programs", program), join(project, "programs", program));
    }
    writeFileSync(join(project, "programs/mocks.ts"), mocksOf(release));
    const onRelease = await typeCheck(project, released, ["programs"]);
    assert.equal(onRelease.code, 0, `the programs must compile on ${release} itself:\n${onRelease.stdout}`);
    if (V0_4.includes(release)) makeReceiveRequestOptional(join(project, "released", CONTEXTS));
    eraseClasses(released, UNOBTAINABLE_CLASSES);
    const current = currentDeclarations();
    const checks = compatibilityChecks(released, V0_1.includes(release) ? ONE_WAY_IN_0_1 : ONE_WAY);
    writeFileSync(join(project, "checks.ts"), checks);
    const { code, stdout, stderr } = await typeCheck(project, current, ["checks.ts", "examples", "programs"]);
    const lines = checks.split("\n");
    const report = stdout.replace(/^.*checks\.ts\((\d+),\d+\):/gm, (_, line) => `${lines[Number(line) - 1]}\n`);
    assert.equal(code, 0, report + stderr);
  });
}
