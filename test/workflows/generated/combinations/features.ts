/** The dimensions that are features of a handler, and the generated program that has them. */
import type { RunningStep, RunningTask } from "../../../../src/index.ts";
import { pick } from "../../../../src/simulator/cluster/plan/pick.ts";
import { type Instruction, instructionsIn, type Script } from "../../../../src/simulator/cluster/steps/script.ts";
import { type Production, ScriptGenerator, TOP } from "../../../../src/simulator/cluster/steps/script-generator.ts";
import type { MemoryLibrary } from "../library.ts";
import type { Program } from "../program.ts";
import { drawnFrom, FEW, type Plan, randomFor } from "./plan.ts";

/** It is long enough to suspend the task. */
const BACKOFF = { attempts: 2, fails: 1, error: "code", backoffMs: 2_500 };

/** Each adds a production of the grammar to the script, with these fields fixed. */
export const PRODUCTIONS: Record<string, readonly [Production, object?]> = {
  "RunningTask.step": ["recovered"],
  "RunningTask.sleep": ["sleep"],
  "RunningTask.receive": ["receive", { name: "note", timeoutMs: undefined }],
  "RunningTask.receiveRequest": ["request"],
  "RunningTask.race": ["race"],
  "RunningTask.call": ["call"],
  "RunningTask.spawn": ["spawn", { ending: undefined }],
  "RunningTask.effect": ["effect"],
  "RunningTask.publish": ["publish", { name: "value" }],
  "RunningTask.append": ["append", { name: "entries" }],
  "RunningStep.effect": ["step", { hasEffect: true }],
  "RunningStep.append": ["step", { appends: true }],
  "ChildHandle.send": ["spawn"],
  "ChildHandle.result": ["spawn", { ending: "result" }],
  "ChildHandle.cancel": ["spawn", { ending: "cancel" }],
  "TaskRequest.reply": ["request", { name: "note?", refuses: false, timeoutMs: undefined }],
  "TaskRequest.refuse": ["request", { refuses: true, timeoutMs: undefined }],
  "TaskReceiveOptions.timeoutMs": ["ifResult"],
  "TaskStepOptions.attempts": ["step", { attempts: 3, fails: 2, error: "code", backoffMs: 10 }],
  "TaskStepOptions.retry": ["step", BACKOFF],
  "TaskStepOptions.timeoutMs": ["step", { attempts: 2, fails: 1, error: "timeout", ms: 0 }],
  "parallel branches": ["all"],
  "finally block": ["finally"],
};

/** Each runs before the script, in every run of every task. `isFirst` holds once for each task. */
export const PRELUDES: Record<string, (task: RunningTask, isFirst: boolean) => unknown> = {
  "RunningTask.checkpoint": (task) => task.state ?? task.checkpoint("saved"),
  "RunningTask.progress": (task, isFirst) => isFirst && task.progress(0.5),
  "RunningTask.heartbeat": (task) => task.heartbeat(),
  "RunningTask.guard": (task, isFirst) => isFirst && task.guard.put("guarded", task.id),
  "RunningTask.dependencies": (task, isFirst) => isFirst && task.dependencies(),
  "RunningTask.log": (task) => task.log("started"),
  "RunningTask.patched": (task) => task.patched?.("change"),
  "RunningTask.hasStep": (task) => task.hasStep?.("change"),
};

/** Each interrupts one run of a few tasks. */
export const INTERRUPTIONS: Record<string, (library: MemoryLibrary) => unknown> = {
  "snooze()": ({ core }) => core.snooze(700),
  "unavailable()": ({ core }) => core.unavailable("injected <outage>"),
  "failed attempt": () => new Error("injected <attempt>"),
};

/** Each runs at the start of every step's function. */
export const STEP_PRELUDES: Record<string, (step: RunningStep) => unknown> = {
  "RunningStep.log": (step) => step.log("working"),
  "RunningStep.publish": (step) => step.publish("step", step.attempt),
  "RunningStep.pipe": (step) => step.pipe("piped", ReadableStream.from(["a", "b"])),
};

/** Each is added to the options of every call of a method. */
export const CALL_OPTIONS: Record<string, { readonly step?: object; readonly wait?: object }> = {
  "TaskStepOptions.recordStart": { step: { recordStart: true } },
  "TaskStepOptions.retryIf": { step: { retryIf: (error: Error) => error.name !== "RangeError" } },
  "TaskStepOptions.resetsAttempts": { step: { resetsAttempts: false } },
  "TaskReceiveOptions.resetsAttempts": { wait: { resetsAttempts: false } },
};

/** `workflowOf` and `handlers.ts` test for these. */
export const OTHER_FEATURES: readonly string[] = [
  "RunningTask.onCancel",
  "RunningTask.continueWith",
  "TaskInBatch.fail",
  "TaskInBatch.snooze",
  "child fails at once",
  "child fails late",
];

export interface Workflow extends Program {
  /** The dimension that is reached when a handler gets to each label. */
  readonly features: ReadonlyMap<number, string>;
  /** The label of the call that fans out. Its script is also that of the short tasks. */
  readonly short: number;
}

/** The steps that retries and rewinds select. */
export const MARKS = ["first", "second"] as const;

/** Returns a workflow that calls `width` children, and then uses the plan's features. It fails until it is repaired. */
export function workflowOf(plan: Plan, width: number): Workflow {
  const draw = (purpose: string, kind: Production, fields?: object): Instruction => {
    const generator = new ScriptGenerator(randomFor(plan.seed, purpose), {
      productions: () => ["step", "step", "step", "sleep"],
      name: (label) => `${purpose} ${label}`,
      waitMs: 500,
      keyed: 0,
      implicit: 0,
      work: { failing: kind === "recovered" ? 0.4 : 0, errors: ["code", "name", "nonRetryable"] },
    });
    return { ...generator.instruction(kind, TOP), ...fields };
  };
  const random = randomFor(plan.seed, "workflow");
  const cleanup = (): Script => (plan.dimensions.includes("RunningTask.onCancel") ? [draw("undo", "onCancel")] : []);
  const hold = draw("hold", "sleep", { ms: pick(random, [2_000, 5_000]) });
  const backoff = plan.dimensions.includes("RescheduleOptions.steps")
    ? [draw("backoff", "step", { name: "backoff", ms: 0, ...BACKOFF })]
    : [];
  const call = draw("part", "call", {
    script: [...cleanup(), ...backoff, hold, draw("pay", "step", { ms: width > FEW ? 0 : 20 })],
  });
  const drawn = drawnFrom(plan, PRODUCTIONS).map(([name, production]) => [draw(name, ...production), name] as const);
  const script = [
    ...cleanup(),
    draw("first", "step", { name: "first" }),
    draw("parts", "map", { count: width, body: [call], settles: false, limit: undefined }),
    draw("second", "step", { name: "second" }),
    ...drawn.map(([instruction]) => instruction),
    draw("item", "call", { name: "item", script: [] }),
    draw("end", "throw", { fails: "until retry" }),
  ];
  for (const [label, instruction] of instructionsIn(script).entries()) Object.assign(instruction, { label });
  const features = new Map(
    drawn.flatMap(([top, name]) => instructionsIn([top]).map(({ label }) => [label, name] as const)),
  );
  for (const { kind, label } of instructionsIn(script))
    if (kind === "onCancel") features.set(label, "RunningTask.onCancel");
  return { script, features, short: call.label };
}
