/** A scenario is a generated workflow, how it is submitted, and what an operator does to it. */
import type { Instruction, Script } from "../../../../src/simulator/cluster/steps/script.ts";
import { literal, sourceOf } from "../../../workflows/generated/source.ts";
import type { Action } from "./actions.ts";

export interface Call {
  readonly label: number;
  /** The label of the instruction that the first workflow or a descendant reaches. Default: that workflow's end. */
  readonly after?: number;
  /** Whether it waits for the second iteration of a loop or a map to reach that instruction. */
  readonly isRepeated?: boolean;
  readonly delayMs: number;
  /** Each starts when the one before it has ended. */
  readonly actions: readonly Action[];
}

export interface Scenario {
  /** A step that has the name of a cleanup shares its function. `handlerSource` lists the other special names. */
  readonly script: Script;
  readonly continues?: boolean;
  readonly calls?: readonly Call[];
  /** The number of workflows. Default: 1. */
  readonly copies?: number;
  /** Of each worker. Default: enough for all tasks. */
  readonly concurrency?: number;
  /** Default: 3. */
  readonly attempts?: number;
  /** "replace" holds the key until the task has finished, or until the next submission takes it. */
  readonly unique?: "finished" | "started" | "replace";
  /** Where the worker of the second type runs. Default: beside the first. */
  readonly shipments?: "remote" | "nowhere";
  /** Of each type that has any. Default: 1. */
  readonly workers?: number;
  /** The limit of each customer's workflows. */
  readonly perKey?: keyof typeof KEY_LIMITS;
  /** Each further workflow depends on the one before it, with this `join`. */
  readonly join?: "done" | "settled";
  /** Whether failures and cancellations have followers. */
  readonly follows?: boolean;
  /** The `maxWaitMs` of the batch handler that indexes documents. Default: 5,000. */
  readonly batchMs?: number;
  /** Whether the task fails that a cleanup with the name "refund" submits. */
  readonly refundFails?: boolean;
}

export const KEY_LIMITS = {
  serial: { concurrency: 1 },
  held: { concurrency: 1, holdWhileWaiting: true },
  fair: { fair: true },
  rate: { rate: { limit: 2, windowMs: 1_500 } },
} as const;

export function mapInstructions(script: Script, change: (instruction: Instruction) => Instruction): Script {
  return JSON.parse(JSON.stringify(script), (_, value) => (value?.kind === undefined ? value : change(value)));
}

/** The grammar lacks groups and checkpoints, so instructions with special names call the probe's methods instead. */
export function handlerSource({ script, continues }: Scenario): string {
  return sourceOf({ script, continues })
    .replace(/task\.call\((?=t\.call\([^,]+, "group)/g, "t.group(")
    .replace(/task\.\w+\((?=t\.call\([^,]+, "(add|settled|stop|timeLimit|checkpoint)"\))/g, "t.$1(");
}

export function describe(scenario: Scenario): string {
  const { script: _script, continues: _continues, calls = [], ...settings } = scenario;
  const lines = calls.map(({ label, after, isRepeated, delayMs, actions }) => {
    const point = after === undefined ? "the end" : `"${after}"${isRepeated ? " is reached again" : ""}`;
    return `// call ${label}, ${delayMs} ms after ${point}: ${actions.join("; ")}`;
  });
  return [`// with ${literal(settings)}`, handlerSource(scenario), ...lines].join("\n");
}
