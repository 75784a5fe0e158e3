/** Runs small programs on every version, and compares the side effects that they count. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import type { Quorate } from "../../../src/index.ts";
import type { Version, Versions } from "./versions.ts";

/** The side effects that the current code must have, and how the releases compare with it. */
export type Expectation = {
  readonly title: string;
  readonly effects: unknown;
} & (
  | { readonly differs?: undefined }
  | {
      /** The releases with other side effects. The current code must match every other release. */
      readonly differs: readonly string[];
      /** Why the current code does not follow them. */
      readonly because: string;
    }
);

/** An empty in-memory cluster on virtual time. */
export interface World {
  /** Starts another client process. */
  connect(this: void): Promise<Quorate>;
  crash(this: void, q: Quorate): void;
  sleep(this: void, ms: number): Promise<void>;
}

export type Scenario = Expectation & { run(world: World): Promise<unknown> };

export { V0_1, V0_2, V0_3 } from "../releases.ts";

/** Checks the side effects of the current code, and that exactly the releases in `differs` have others. */
export function assertEffects(expectation: Expectation, { current, released }: Versions<unknown>): void {
  const seen = `current: ${JSON.stringify(current)}${[...released].map(([release, effects]) => `\n${release}: ${JSON.stringify(effects)}`).join("")}`;
  assert.deepEqual(current, expectation.effects, `expected: ${JSON.stringify(expectation.effects)}\n${seen}`);
  const differing = [...released.keys()].filter((release) => !isDeepStrictEqual(released.get(release), current));
  const declared = [...released.keys()].filter((release) => expectation.differs?.includes(release));
  assert.deepEqual(differing, declared, `other releases differ than [${declared.join(", ")}]\n${seen}`);
}

async function play({ cluster, cleaner }: Version, scenario: Scenario): Promise<unknown> {
  const clients: Quorate[] = [];
  const world: World = {
    async connect() {
      const q = await cluster.connect();
      clients.push(q);
      return q;
    },
    crash: (q) => cluster.program(q).kill(),
    sleep: (ms) => new Promise((resolve) => cleaner.store.clock.after(ms, resolve)),
  };
  try {
    return await cluster.play(scenario.run(world));
  } finally {
    for (const q of clients) world.crash(q);
    // Requests of the killed clients may still be in flight.
    await cluster.advance(50);
    await cluster.play(cleaner.kv.delete({ prefix: "" }));
  }
}

/** Declares one test for each scenario. A scenario that throws fails, whichever version it runs on. */
export function compareScenarios(versions: Versions<Version>, scenarios: readonly Scenario[]): void {
  for (const scenario of scenarios) {
    void test(scenario.title, async () => {
      const released = new Map<string, unknown>();
      for (const [release, version] of versions.released) released.set(release, await play(version, scenario));
      assertEffects(scenario, { current: await play(versions.current, scenario), released });
    });
  }
}
