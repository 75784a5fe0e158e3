/** Pins an example of each known fault of the released defaults, and shows that its safe form keeps every rule. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { assertPinned } from "./assertions.ts";
import { compare } from "./compare.ts";
import { loadLibrary } from "./library.ts";
import { KNOWN_FAULTS } from "./rules/finding.ts";
import { check, knownFaultsOf, violationsOf } from "./rules/index.ts";
import { runPrograms } from "./runner.ts";
import { explain } from "./seeds.ts";

process.removeAllListeners("warning");
const library = await loadLibrary();

const node = (kind, label, fields = {}) => ({ kind, label, name: `n${label}`, ...fields });
const step = (label, fields = {}) => node("step", label, fields);
const caught = (label, body) => ({ kind: "try", label, body: [body], recovery: [] });
const pooled = (isSafe) => ({ hasEffect: true, limiter: "pool", isImplicit: !isSafe });
const retriedFrom = (from, ...script) => ({
  script: [...script, node("throw", 9, { fails: "until retry" })],
  retries: [{ from }],
});
const replayed = (first) => ({ script: [first, step(8), node("sleep", 9, { ms: 300 })] });

/** The copy of an error keeps the status of a response, but no custom header. */
function branchOnError(isSafe, recovery, otherwise) {
  const error = isSafe ? "response" : "headers";
  return {
    ...caught(1, step(2, { fails: "always", error })),
    test: error,
    recovery: [recovery],
    otherwise: [otherwise],
  };
}

/** The kind, the positions that it affects, and the program in its faulty or its safe form. */
const EXAMPLES: [string, string, (isSafe: boolean) => object][] = [
  [
    KNOWN_FAULTS.lostEffect,
    "r0/2.1",
    (isSafe) => retriedFrom(2, node("map", 1, { count: 2, body: [step(2, pooled(isSafe))] })),
  ],
  [
    KNOWN_FAULTS.strayEffect,
    "r0/2",
    (isSafe) => ({ script: [caught(1, step(2, { fails: "always", ...pooled(isSafe) }))] }),
  ],
  [
    KNOWN_FAULTS.changedCatch,
    "r0/1",
    (isSafe) => replayed(branchOnError(isSafe, node("effect", 3), node("effect", 4))),
  ],
  [
    KNOWN_FAULTS.swappedBranches,
    "r0/1, r0/3, r0/4",
    (isSafe) => replayed(branchOnError(isSafe, step(3), step(4, { name: "n3" }))),
  ],
  [
    KNOWN_FAULTS.swappedBranches,
    "r0/1, r0/3, r0/4",
    (isSafe) => replayed(caught(0, branchOnError(isSafe, step(3, { fails: "always" }), step(4, { name: "n3" })))),
  ],
  [
    KNOWN_FAULTS.swappedItems,
    "r0/2.1, r0/3.0",
    (isSafe) => {
      const body = [step(2, { fails: "until retry", onlyIn: 0 }), step(3, { name: isSafe ? "n3" : "n2" })];
      const item = { kind: "try", label: 4, body, finalizer: [step(5)] };
      return { script: [node("map", 1, { count: 2, limit: 1, body: [item] })], retries: [{}] };
    },
  ],
  [
    KNOWN_FAULTS.lateMessage,
    "r0/3",
    (isSafe) => {
      const receive = node("receive", 3, { sentAfterMs: 400 });
      const race = node("race", 2, { branches: [[receive], [node("sleep", 4, { ms: 100 })]] });
      return retriedFrom(1, step(1), isSafe ? { ...receive, timeoutMs: 100 } : race, node("sleep", 5, { ms: 600 }));
    },
  ],
];

/** Gives the second step named "other" the result of the first, and drops its effect. */
function plant(task) {
  let first;
  const faultyStep = async (name, run) => {
    const result = await task.step(name, (given) => run(override(given, { effect: () => undefined })));
    return (first ??= result);
  };
  return override(task, {
    step: (name, ...rest) => (name === "other" ? faultyStep(name, ...rest) : task.step(name, ...rest)),
  });
}

function override(context, members) {
  return new Proxy({}, { get: (_, name) => members[name] ?? context[name] });
}

const others = [step(20, { name: "other" }), step(21, { name: "other", hasEffect: true })];
const programs = (isSafe) => EXAMPLES.map(([, , program]) => program(isSafe));
const faulty = await runPrograms(library, programs(false));
const safe = await runPrograms(library, programs(true));
const withDefaults = await runPrograms(
  library,
  programs(false).map((program) => ({ ...program, defaults: "0.6" })),
);
const extended = programs(false).map((program) => ({ ...program, script: [...others, ...program.script] }));
const planted = await runPrograms(library, extended, { plant });

for (const [index, [kind, positions]] of EXAMPLES.entries()) {
  test(`example ${index} has the known fault "${kind}"`, () => {
    assert.deepEqual(knownFaultsOf(faulty[index]), [`${kind}: ${positions}`], explain(faulty[index]));
    assert.deepEqual(violationsOf(faulty[index]), []);
  });

  test(`example ${index} has no finding in its safe form`, () => {
    assert.deepEqual(check(safe[index]), []);
    assert.equal(safe[index].tasks.get("root").state, "done");
  });

  test(`example ${index} gives no wrong result with the defaults of 0.6`, () => {
    assert.deepEqual(violationsOf(withDefaults[index]), [], explain(withDefaults[index]));
  });

  test(`example ${index} hides no other finding`, () => {
    assert.deepEqual(knownFaultsOf(planted[index]), [`${kind}: ${positions}`]);
    const kinds = new Set(violationsOf(planted[index]).map((finding) => finding.kind));
    assert.deepEqual(kinds, new Set(["identity: a call got another's result", "effects: lost"]));
  });
}

test("every kind has an example, and a row in the reference", () => {
  const page = readFileSync(new URL("../../../docs/reference/older-defaults.md", import.meta.url), "utf8");
  const section = page.split("\n## ").find((text) => text.startsWith("Known faults"));
  const rows = Array.from(section.matchAll(/^\| (.*?) \|/gm), ([, kind]) => kind.replaceAll("`", "")).slice(2);
  assert.deepEqual(rows, Object.values(KNOWN_FAULTS));
  assert.deepEqual([...new Set(EXAMPLES.map(([kind]) => kind))], rows);
});

test("a new, a vanished and a different known fault all fail", () => {
  const pinned = { 7: knownFaultsOf(faulty[0]) };
  assertPinned([faulty[0], safe[0]], 7, pinned);
  for (const histories of [[faulty[0], faulty[0]], [safe[0]], [faulty[1]]])
    assert.throws(() => assertPinned(histories, 7, pinned), /the known faults have changed/);
});

test("a known fault of the release excuses no difference", async () => {
  const [history] = await runPrograms(library, [extended[1]]);
  const { verdict } = await compare({ library, history }, { library, history: planted[1], plant });
  assert.equal(verdict, "different");
});
