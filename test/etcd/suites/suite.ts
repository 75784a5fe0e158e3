/** Registers etcd's own tests with node:test. scripts/tests/README.md describes the settings. */
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { engineNames } from "../../../src/server/consensus/engine-names.ts";
import { EXCEPTIONS, type Exception } from "./exceptions.ts";
import { type GoTest, listGoTests, runGoTest, skip } from "./go-tests.ts";
import { problemOf } from "./verdict.ts";

const LOGS = join(import.meta.dirname, "..", "..", "..", "test-results", "etcd-suites");
const TRIES = countSetting("QUORATE_ETCD_TRIES", 3);
/** The number of test files of each suite. */
const PARTS = { common: 4, e2e: 5 };

export function countSetting(variable: string, fallback: number): number {
  const count = Number(process.env[variable] ?? fallback);
  assert.ok(Number.isInteger(count) && count > 0, `${variable} is ${process.env[variable]}: give a number from 1`);
  return count;
}

/** Registers one part of a suite. Parts are numbered from 1. */
export async function describePart(suite: keyof typeof PARTS, part: number): Promise<void> {
  const names = skip ? [] : await listGoTests(suite);
  const exceptions = new Map(EXCEPTIONS[suite].flatMap((entry) => entry.tests.map((name) => [`Test${name}`, entry])));
  const engine = process.env["QUORATE_TEST_ENGINE"] ?? engineNames[0];
  describe(`etcd's ${suite} suite, part ${part}`, { skip, concurrency: 3 }, () => {
    for (const name of exceptions.keys()) assert.ok(names.includes(name), `remove ${name} from exceptions.ts`);
    const runnable = names.filter((name) => exceptions.get(name)?.omitted === undefined);
    for (const name of runnable.filter((_, at) => at % PARTS[suite] === part - 1)) {
      const exception = exceptions.get(name);
      const kind = exception?.failsWith ? "fails" : "passes in part";
      register(exception ? `${name} ${kind}: ${exception.reason}` : name, { suite, name, engine }, exception);
    }
  });
}

export function register(title: string, goTest: GoTest, exception?: Exception): void {
  test(title, async (t) => {
    for (let attempt = 1; ; attempt++) {
      const outcome = await runGoTest({ ...goTest, without: exception?.without });
      for (const size of outcome.stdout.match(/the history has \d+ revisions/) ?? []) t.diagnostic(size);
      const problem = problemOf(outcome, exception?.failsWith);
      if (problem === undefined) return;
      const log = join(LOGS, `${goTest.name}-${goTest.engine}-${Date.now()}.log`);
      mkdirSync(LOGS, { recursive: true });
      writeFileSync(log, outcome.stdout + outcome.stderr);
      if (!problem.inconclusive || attempt === TRIES) assert.fail(`${goTest.name} ${problem.message}\nSee ${log}`);
      t.diagnostic(`attempt ${attempt} was inconclusive: see ${log}`);
    }
  });
}
