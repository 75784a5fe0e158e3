/** Compares what a program with an embedded member finds after it has exited without `close()`, on every version. */
import { join } from "node:path";
import { test } from "node:test";
import { output } from "../support/programs.ts";
import { assertEffects, type Expectation, V0_2 } from "./differential/compare-scenarios.ts";
import { checkOutVersions } from "./differential/versions.ts";
import { temporaryDirectory } from "./releases.ts";

const PROGRAM = join(import.meta.dirname, "differential", "restart-program.ts");

/** By the field of the program's output. */
const EXPECTED: Readonly<Record<string, Expectation>> = {
  tasks: {
    title: "an interrupted task runs again only if it has an attempt left",
    effects: { single: { outcome: "failed", starts: 1 }, retried: { outcome: "done", starts: 2 } },
  },
  isFreed: { title: "a lock that the process held becomes free", effects: true },
  isReleased: { title: "a lock that was released just before the exit is free at once", effects: true },
  late: {
    title: "a watch that starts after release() does not report the deletion",
    effects: 0,
    differs: V0_2,
    because: "0.2 resolves release() before its write",
  },
  hasKey: {
    title: "a key on a session with its own TTL is kept",
    effects: true,
    differs: V0_2,
    because: "0.2 deletes data before its TTL has passed",
  },
};

async function restart(checkout: string): Promise<Record<string, unknown>> {
  const dataDir = temporaryDirectory();
  const live = (life: string) => output(process.execPath, [PROGRAM, checkout, dataDir, life], { timeoutMs: 300_000 });
  await live("first");
  return JSON.parse(await live("second")) as Record<string, unknown>;
}

const checkouts = checkOutVersions();
const [current, released] = await Promise.all([
  restart(checkouts.current),
  Promise.all([...checkouts.released].map(async ([release, checkout]) => [release, await restart(checkout)] as const)),
]);

for (const [field, expectation] of Object.entries(EXPECTED)) {
  test(expectation.title, () => {
    const effects = new Map(released.map(([release, found]) => [release, found[field]]));
    assertEffects(expectation, { current: current[field], released: effects });
  });
}
