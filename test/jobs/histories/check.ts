/** Runs the plan of a seed in an environment, and fails with the journal if that breaks a rule. */
import assert from "node:assert/strict";
import { Application, type Environment } from "./application.ts";
import type { Entry, History } from "./history.ts";
import { violationsOf } from "./model.ts";
import { drawPlan } from "./plan.ts";

export async function checkSeed(seed: number, environment: Environment): Promise<History> {
  const plan = drawPlan(seed);
  const application = new Application(plan, environment);
  try {
    const history = await application.run();
    assert.deepEqual(violationsOf(plan, history), []);
    const journal = [...history.journal];
    assert.deepEqual(await application.eraseAll(), [], "keys have outlasted the erasure of their tasks");
    return { ...history, journal };
  } catch (error) {
    const lines = application.journal.map((entry, at) => `${at} ${describe(entry)}`);
    throw new Error(`${error.message}\n\n${lines.join("\n")}\nRepeat with QUORATE_SEEDS=${seed}:1`, { cause: error });
  }
}

function describe({ type, ...fields }: Entry): string {
  return `${type} ${JSON.stringify(fields, (name, value) => (name === "key" ? value.name : value || undefined))}`;
}
