/** Runs small programs on an in-memory cluster, and checks the side effects that they count. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Quorate, QuorateError } from "../../../src/index.ts";
import { testCluster } from "../../../src/testkit/index.ts";

/** An empty in-memory cluster on virtual time. */
export interface World {
  /** Starts another client process. */
  connect(this: void): Promise<Quorate>;
  crash(this: void, q: Quorate): void;
  sleep(this: void, ms: number): Promise<void>;
}

export interface Scenario {
  readonly title: string;
  run(this: void, world: World): Promise<unknown>;
  /** What `run` must return. */
  readonly effects: unknown;
}

export const codeOf = (error: QuorateError): string => error.code;

/** Declares one test for each scenario. */
export function testScenarios(scenarios: readonly Scenario[]): void {
  process.removeAllListeners("warning");
  for (const { title, run, effects } of scenarios) {
    void test(title, async () => {
      await using cluster = await testCluster({ members: 1, clock: "manual" });
      const { clock } = (await cluster.connect()).store;
      const world: World = {
        connect: () => cluster.connect(),
        crash: (q) => cluster.program(q).kill(),
        sleep: (ms) => new Promise((resolve) => clock.after(ms, resolve)),
      };
      assert.deepEqual(await cluster.play(run(world)), effects);
    });
  }
}
