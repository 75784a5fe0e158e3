import assert from "node:assert/strict";
import { test } from "node:test";
import { type SagaPlan, saga } from "./plan.ts";
import { isInProgress, type SagaRecord } from "./record.ts";
import { type AttemptStart, type SagaInput, type TransitionResult, transition } from "./transitions.ts";

const INITIAL_RECORD: SagaRecord = {
  state: "running",
  shape: "",
  input: null,
  reason: null,
  startedAt: 0,
  endedAt: null,
  undoing: false,
  steps: {},
  events: [],
  audit: [],
};

type Plan = Pick<SagaPlan<unknown, unknown>, "stages">;

/** A saga's record, with the attempts and retry backoffs in progress at its owner. */
interface ModelState {
  readonly record: SagaRecord;
  readonly attempts: readonly AttemptStart[];
  readonly pauses: readonly AttemptStart[];
}

/** Yields every successor of a state, applying inputs as `run.ts` does. */
function* successors(
  plan: Plan,
  node: ModelState,
): Generator<{ readonly description: string; readonly node: ModelState }> {
  const { record, attempts, pauses } = node;
  const nothing = { attempts: [], pauses: [] };
  /** The owner records the input and releases the saga, and another process takes it over. */
  const afterHandover = (input: SagaInput): ModelState => {
    const { record: left, attempts: started } = after(input, nothing, record, true);
    assert.equal(started.length, 0, "an owner that is releasing the saga started an attempt");
    return after({ type: "owned", takenOver: true }, nothing, left);
  };
  const after = (input: SagaInput, left: Omit<ModelState, "record">, before = record, leaving = false): ModelState => {
    const busy = left.attempts.length + left.pauses.length;
    const next: TransitionResult = transition(plan, before, input, { at: 0, busy, leaving });
    return {
      // Omit the events, which only accumulate and would make equivalent states differ.
      record: { ...next.record, events: [] },
      attempts: [...left.attempts, ...next.begin],
      pauses: next.retryAfterBackoff === null ? left.pauses : [...left.pauses, next.retryAfterBackoff],
    };
  };
  for (const attempt of attempts) {
    const { step, kind } = attempt;
    const left = { attempts: attempts.filter((other) => other !== attempt), pauses };
    const failed = { type: "failed", step, kind, reason: "r" } as const;
    const done = { type: "done", step, kind, output: step } as const;
    yield { description: `${kind} ${step} done`, node: after(done, left) };
    yield { description: `${kind} ${step} done, then released`, node: afterHandover(done) };
    yield { description: `${kind} ${step} failed`, node: after({ ...failed, final: false, clean: false }, left) };
    yield {
      description: `${kind} ${step} failed, then released`,
      node: afterHandover({ ...failed, final: false, clean: false }),
    };
    if (kind === "run")
      yield { description: `${step} refused`, node: after({ ...failed, final: true, clean: true }, left) };
  }
  for (const pause of pauses) {
    const { step, kind } = pause;
    const left = { attempts, pauses: pauses.filter((other) => other !== pause) };
    yield { description: `${kind} ${step} due`, node: after({ type: "due", step, kind }, left) };
  }
  yield { description: "taken over", node: after({ type: "owned", takenOver: true }, nothing) };
  yield { description: "cancelled, then released", node: afterHandover({ type: "cancelled", reason: "c" }) };
  yield { description: "cancelled", node: after({ type: "cancelled", reason: "c" }, { attempts, pauses }) };
}

/** Asserts the invariants that must hold in every reachable state. */
function check(plan: Plan, { record, attempts, pauses }: ModelState, trace: string): void {
  const { steps, state } = record;
  const defined = plan.stages.flatMap((stage) => stage.steps.map((step) => ({ ...step, forward: stage.forward })));
  const runs = attempts.filter(({ kind }) => kind === "run");
  if (attempts.some(({ kind }) => kind === "compensate")) {
    assert.equal(runs.length, 0, `a compensation runs concurrently with a step: ${trace}`);
  }
  for (const { name, forward, attempts: maxAttempts, compensateAttempts } of defined) {
    const step = steps[name];
    assert.ok(
      (step?.attempts ?? 0) <= maxAttempts && (step?.undoAttempts ?? 0) <= compensateAttempts,
      `attempt limit exceeded: ${trace}`,
    );
    if (step?.undo !== undefined) assert.ok(!forward, `a step after the pivot was compensated: ${trace}`);
    if (step?.undo !== undefined) assert.notEqual(step.run, "refused", `a refused step was compensated: ${trace}`);
  }
  plan.stages.forEach((stage, at) => {
    if (!stage.steps.some(({ name }) => steps[name] !== undefined)) return;
    for (const before of plan.stages.slice(0, at).flatMap(({ steps: stageSteps }) => stageSteps)) {
      assert.equal(steps[before.name]?.run, "done", `a step started before the earlier stages completed: ${trace}`);
    }
    for (const { name } of stage.steps) {
      if (steps[name]?.undo === undefined) continue;
      for (const later of plan.stages.slice(at + 1).flatMap(({ steps: stageSteps }) => stageSteps)) {
        const { run, undo } = steps[later.name] ?? {};
        const isUndone = run === undefined || run === "refused" || undo === "done" || later.compensate === null;
        assert.ok(isUndone, `a step was compensated before a later step: ${trace}`);
      }
    }
  });
  if (isInProgress(record)) {
    assert.ok(
      attempts.length + pauses.length > 0,
      `the saga is in progress with no attempt or retry pending: ${trace}`,
    );
    return;
  }
  assert.equal(attempts.length + pauses.length, 0, `the saga has ended with an attempt or retry pending: ${trace}`);
  for (const { name, compensate } of defined) {
    const step = steps[name];
    if (state === "done")
      assert.equal(step?.run, "done", `the saga is done, but step ${name} has not completed: ${trace}`);
    if (state === "compensated" && step !== undefined && step.run !== "refused" && compensate !== null) {
      assert.equal(step.undo, "done", `${name} may have taken effect but was not compensated: ${trace}`);
    }
  }
  if (state === "stuck") {
    const pastPivot = defined.some(({ name, forward }) => forward && steps[name]?.run !== undefined);
    assert.equal(
      record.undoing,
      !pastPivot,
      `a stuck saga must be compensating if and only if it has not passed the pivot: ${trace}`,
    );
  }
}

/** Checks every reachable state. Returns how many model states end as `done`, `compensated` and `stuck`. */
function explore(plan: Plan): Map<string, number> {
  const ends = new Map<string, number>();
  const first = transition(
    plan,
    INITIAL_RECORD,
    { type: "owned", takenOver: false },
    { at: 0, busy: 0, leaving: false },
  );
  const start = { record: { ...first.record, events: [] }, attempts: first.begin, pauses: [] };
  const seen = new Set<string>();
  const open: { readonly node: ModelState; readonly trace: string }[] = [{ node: start, trace: "" }];
  for (let item = open.pop(); item !== undefined; item = open.pop()) {
    check(plan, item.node, item.trace);
    const { record } = item.node;
    if (!isInProgress(record)) {
      ends.set(record.state, (ends.get(record.state) ?? 0) + 1);
      continue;
    }
    for (const { description, node } of successors(plan, item.node)) {
      const key = JSON.stringify(node);
      if (seen.has(key)) continue;
      seen.add(key);
      open.push({ node, trace: `${item.trace}, ${description}` });
    }
  }
  return ends;
}

const run = (): number => 1;
const twice = { attempts: 2 };
const undone = { run, compensate: run, retry: twice, compensateRetry: twice };

test("a saga ends done, compensated or stuck under every sequence of failures, crashes and cancellations", () => {
  const plan = saga<number>()
    .step("a", undone)
    .parallel({ b: undone, c: { run, retry: twice } })
    .pivot()
    .step("d", { run, retry: twice });
  const ends = explore(plan);
  assert.deepEqual([...ends.keys()].sort(), ["compensated", "done", "stuck"]);
});

test("the invariants hold with three parallel steps before the pivot and two after it", () => {
  const once = { run, compensate: run, retry: { attempts: 1 }, compensateRetry: { attempts: 1 } };
  const plan = saga<number>()
    .step("a", once)
    .parallel({ b: once, c: once, d: once })
    .pivot()
    .parallel({ e: { run, retry: twice }, f: { run, retry: twice } });
  assert.deepEqual([...explore(plan).keys()].sort(), ["compensated", "done", "stuck"]);
});
