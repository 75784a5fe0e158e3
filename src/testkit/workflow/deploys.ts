/** Lets the next version of a workflow take over at each point, and compares that run with each version on its own. */
import { isDeepStrictEqual } from "node:util";
import { type Execution, type Pins, unreliableSteps } from "./pins.ts";
import { countMissing, excerpt, fieldsOf, show } from "./values.ts";
import { differs, requireEnd } from "./verdicts.ts";
import type { Run, Runner } from "./workflow-run.ts";

const REMEDY =
  "Keep the names and results of existing steps, " +
  "and put each change behind task.patched(), with the old code in the other branch. " +
  "It sees a step that a crash has interrupted unless the old version gave that step recordStart: false.";

interface Versions {
  readonly old: Run;
  readonly next: Run;
  /** The next version on its own, but with the results that `task.patched` and `task.hasStep` gave after the deploy. */
  readonly patched: Run;
}

/**
 * Returns the points that were tested, and adds the others to `notes`.
 * @throws QuorateError `WORKFLOW_DIFFERS`; `TIMEOUT` if the next version does not end
 */
export async function checkDeploys(run: Runner, old: Run, second: Run, notes: string[]): Promise<string[]> {
  const unpinned = await run({ crash: null, deploy: { at: "start" }, isVaried: true });
  requireEnd(unpinned, "the version in `deploy`");
  const pinned = nextPins(old, second, unpinned);
  const alone = { crash: null, deploy: { at: "start", pinned } } as const;
  const next = await run(alone);
  if (next.failures.length > old.failures.length)
    throw differs("with a deploy before it starts", `it failed a task of ${next.failures.join(", ")}`, REMEDY);
  const varied = await run({ ...alone, isVaried: true });
  const unreliable = unreliableSteps([old, second, unpinned, next].map(({ trace }) => trace.executions));
  const base = { pinned: old.trace.executions, unreliable };
  const byPatches = new Map([["", next]]);
  const tested: string[] = [];
  for (const crash of [...old.trace.idlePoints, ...old.trace.points]) {
    const mixed = await run({ ...base, crash, deploy: { at: "crash", pinned } });
    const { points, idlePoints, patches } = mixed.trace;
    if (mixed.exhausted !== undefined || !(points.has(crash) || idlePoints.has(crash))) {
      notes.push(
        `the run for a deploy ${crash} ${mixed.exhausted === undefined ? "did not reach that point" : "used a task's last attempt"}`,
      );
      continue;
    }
    tested.push(crash);
    // The answers that a new task does not get.
    const declined = [...patches.keys()].filter((name) => patches.get(name) !== name.startsWith("patched")).join("\n");
    const patched = byPatches.get(declined) ?? (await run({ ...alone, patches }));
    byPatches.set(declined, patched);
    const versions = { old, next, patched };
    let problem =
      failure(mixed, versions) ??
      changedSteps(mixed, versions) ??
      mixed.trace.changedEffect ??
      changedOutcome(mixed, versions);
    // The crash alone may explain a side effect, such as one that fills the new process's cache.
    if (problem === null && changedEffects(mixed, [old, next, varied], patched) !== null)
      problem = changedEffects(mixed, [old, next, varied, await run({ ...base, crash })], patched);
    problem ??= missingValue(mixed, versions);
    if (problem !== null) throw differs(`with a deploy ${crash}`, problem, REMEDY);
  }
  return tested;
}

/** Both versions get the same result of a random step, unless its fields have changed. Other steps run as they are. */
function nextPins(old: Run, second: Run, next: Run): Pins {
  const valuesOf = (all: readonly Execution[] = []): unknown[] =>
    all.flatMap((each) => ("value" in each ? [each.value] : []));
  const shapeOf = (values: unknown[]): string =>
    [...fieldsOf(values)].map(([path, field]) => `${path} ${typeof field}`).join();
  return new Map(
    [...old.trace.executions]
      .filter(([step, all]) => {
        const [first, again, changed] = [
          valuesOf(all),
          valuesOf(second.trace.executions.get(step)),
          next.trace.executions.get(step),
        ];
        if (changed !== undefined && isDeepStrictEqual(first, valuesOf(changed))) return true;
        return (
          !isDeepStrictEqual(first, again) && (changed === undefined || shapeOf(first) === shapeOf(valuesOf(changed)))
        );
      })
      .concat([...next.trace.executions].filter(([step]) => !old.trace.executions.has(step))),
  );
}

function failure({ outcome, failures }: Run, { old, next }: Versions): string | null {
  if (outcome.state === "unfinished") return `it did not end: ${outcome.reason}`;
  if (failures.length > old.failures.length) return `it failed a task of ${excerpt(failures.join(", "))}`;
  return [old, next].some((run) => run.outcome.state === outcome.state)
    ? null
    : `it was ${outcome.state} instead of ${old.outcome.state}`;
}

function changedSteps(mixed: Run, { old, next, patched }: Versions): string | null {
  const [ran, before, after, expected] = [actionsOf(mixed), actionsOf(old), actionsOf(next), actionsOf(patched)];
  const skipped = [...before].find((step) => !ran.has(step) && (after.has(step) || expected.has(step)));
  if (skipped !== undefined) return `it skipped ${skipped}, which both versions run`;
  // A removed and an added step are alternatives if they follow the same shared step.
  const shared = new Set([...old.trace.steps].filter((step) => patched.trace.steps.has(step)));
  const positionOf = (step: string, { trace }: Run): string | undefined => {
    const steps = [...trace.steps];
    return steps.slice(0, steps.indexOf(step)).findLast((each) => shared.has(each));
  };
  for (const removed of [...before].filter((step) => !expected.has(step))) {
    const alternatives = [...expected].filter(
      (step) => !before.has(step) && positionOf(step, patched) === positionOf(removed, old),
    );
    const added = alternatives.find((step) => ran.has(step));
    if (ran.has(removed) && added !== undefined) return `it ran both ${removed} and its replacement, ${added}`;
    if (!ran.has(removed) && added === undefined && alternatives.length > 0)
      return `it ran neither ${removed} nor its replacement, ${alternatives[0]}`;
  }
  return null;
}

/** Returns the step functions, child tasks and appends of a run. */
function actionsOf({ trace: { steps, executions, observed } }: Run): Set<string> {
  return new Set(
    [...steps].filter(
      (step) => executions.has(step) || (/^(call|spawn|append) /.test(step) && observed.calls.has(step)),
    ),
  );
}

/** Compares how often each side effect ran, in total and with each key that all references share. */
function changedEffects(mixed: Run, references: readonly Run[], patched: Run): string | null {
  const [actual, intended, expected] = [countEffects(mixed), countEffects(patched), references.map(countEffects)];
  for (const [effect, { hasKey }] of expected[0] ?? []) {
    const counts = expected.map((each) => each.get(effect)?.calls.size ?? 0);
    if (counts.includes(0)) continue;
    if (!hasKey) counts.push(intended.get(effect)?.calls.size ?? 0);
    const calls = [...(actual.get(effect)?.calls.values() ?? [])];
    if (calls.length > Math.max(...counts)) return `it repeated ${excerpt(effect)}, in ${excerpt(calls.join(" and "))}`;
    if (calls.length < Math.min(...counts)) return `it skipped ${excerpt(effect)}`;
  }
  return null;
}

/** A step that runs again after a crash counts once. */
function countEffects({ trace }: Run): Map<string, { readonly hasKey: boolean; readonly calls: Map<string, string> }> {
  const effects: ReturnType<typeof countEffects> = new Map();
  for (const { subject, text, call, pendingIn, step = pendingIn } of trace.observed.all) {
    if (step === undefined) continue;
    for (const effect of [subject, `${subject} with ${text}`]) {
      const entry = effects.get(effect) ?? { hasKey: effect !== subject, calls: new Map<string, string>() };
      // Publishing a value twice changes nothing.
      entry.calls.set(subject.startsWith("publish ") ? "" : `${call} ${step}`, step);
      effects.set(effect, entry);
    }
  }
  return effects;
}

/** If the versions have different outcomes, a mixture of them can be right. */
function changedOutcome({ outcome }: Run, { old, next, patched }: Versions): string | null {
  const [actual, expected] = [show(outcome), [old, next, patched].map((run) => show(run.outcome))];
  const isChanged = new Set(expected).size === 1 ? actual !== expected[0] : isLessComplete(actual, expected);
  return isChanged ? `its outcome was ${excerpt(actual)} instead of ${excerpt(show(patched.outcome))}` : null;
}

function missingValue(mixed: Run, { old, next, patched }: Versions): string | null {
  const found = mixed.trace.observed.all.find(({ subject, text, kind }) => {
    // A step that runs twice may find nothing left to do.
    if (kind === "outside" || mixed.trace.repeated.some((each) => each.kind === "step")) return false;
    return isLessComplete(
      text,
      [old, next, patched].flatMap(({ trace }) => trace.observed.of(subject).map((each) => each.text)),
    );
  });
  return found === undefined
    ? null
    : `${found.subject} had the value ${excerpt(found.text)}, which neither version gives`;
}

function isLessComplete(actual: string, expected: readonly string[]): boolean {
  return expected.length > 0 && expected.every((text) => countMissing(actual) > countMissing(text));
}
