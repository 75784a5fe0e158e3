/**
 * Turns a run into statements that another run should satisfy too. A value gives several, from exact to weak, so that
 * some still hold if part of it is random or a time.
 */
import { describeValue, type Value } from "./observations.ts";
import { countMissing, excerpt } from "./values.ts";
import type { Run } from "./workflow-run.ts";

/** Replays and crashes delay a run by less than this. */
const TOLERANCE_MS = 300_000;
const MIN_DURATION_MS = 1_000;

/** Returns how a run contradicts the statement, or null. */
export type Claim = (run: Run) => string | null;
type Test = (value: Value) => boolean;

/** @param isExact whether what steps return and record must stay the same, or only not go missing */
export function valueClaims({ trace: { observed } }: Run, isExact: boolean): Claim[] {
  return observed.all.flatMap((expected) => {
    const { kind, subject, text } = expected;
    const valuesOf = (run: Run): Value[] => run.trace.observed.of(subject);
    if (kind === "outside") return [];
    if (!isExact && kind !== "argument") {
      const claim = claimOf(subject, text, valuesOf, isAsCompleteAs(expected));
      return [(run: Run) => (valuesOf(run).length === 0 ? null : claim(run))];
    }
    const { length } = observed.of(subject).filter((each) => each.kind === kind);
    return [
      ...testsOf(expected).map((test) => claimOf(subject, text, valuesOf, test)),
      (run: Run) =>
        valuesOf(run).length < length ? `${subject} occurred ${valuesOf(run).length} of ${length} times` : null,
    ];
  });
}

/** States the steps and the outcome of `reference`, and that it lacks the steps and side effects that only `other` has. */
export function pathClaims(reference: Run, other: Run): Claim[] {
  const { steps, observed, executions } = reference.trace;
  const outcome = describeValue(reference.outcome);
  // The cleanup of a cancelled run can fail on what its handler has closed.
  const hasThrown = (step = ""): boolean => executions.get(step)?.some((each) => "thrown" in each) === true;
  const added = other.trace.observed.all.filter(
    ({ kind, subject, step }) => kind === "record" && !hasThrown(step) && observed.of(subject).length === 0,
  );
  return [
    ...[...steps].map(
      (step): Claim =>
        (run) =>
          run.trace.steps.has(step) ? null : `it did not reach ${step}`,
    ),
    ...[...other.trace.steps]
      .filter((step) => !steps.has(step))
      .map(
        (step): Claim =>
          (run) =>
            run.trace.steps.has(step) ? `it also reached ${step}` : null,
      ),
    ...testsOf(outcome).map((test) =>
      claimOf("its outcome", outcome.text, (run) => [describeValue(run.outcome)], test),
    ),
    ...added.map(
      ({ subject }): Claim =>
        (run) =>
          run.trace.observed.of(subject).length > 0 ? `it also had ${subject}` : null,
    ),
  ];
}

function claimOf(subject: string, expected: string, valuesOf: (run: Run) => Value[], test: Test): Claim {
  return (run) => {
    const values = valuesOf(run);
    if (values.some(test)) return null;
    if (values.length === 0) return `${subject} was missing`;
    return `${subject} had the value ${excerpt(values.map(({ text }) => text).join(", then "))} instead of ${excerpt(expected)}`;
  };
}

function isAsCompleteAs(expected: Value): Test {
  return ({ text }) => countMissing(text) <= countMissing(expected.text);
}

function testsOf(expected: Value): Test[] {
  const tests: Test[] = [({ text }) => text === expected.text, isAsCompleteAs(expected)];
  for (const [path, field] of expected.fields) {
    tests.push(({ fields }) => Object.is(fields.get(path), field));
    if (field) tests.push(({ fields }) => Boolean(fields.get(path)));
    const time = timeOf(field);
    if (!Number.isFinite(time) || time < MIN_DURATION_MS) continue;
    tests.push(({ fields }) => Math.abs(timeOf(fields.get(path)) - time) < TOLERANCE_MS);
    tests.push(({ fields }) => timeOf(fields.get(path)) > time / 2);
  }
  return tests;
}

function timeOf(field: unknown): number {
  if (typeof field === "number") return field;
  return typeof field === "string" && /^\d{4}-\d\d-\d\dT/.test(field) ? Date.parse(field) : Number.NaN;
}
