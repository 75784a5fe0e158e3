/** The rules about refusals of ambiguous calls, and about the copies of errors. */
import { ERROR_TESTS } from "../errors.ts";
import { waits } from "../hazards.ts";
import { type ErrorTest, type History, ROOT_ID } from "../history.ts";
import { broken, type Findings, tolerated } from "./finding.ts";

/** Matches the refusal of a run, and that of `retry()`. */
// Workers of 0.10 use the second wording.
export const REFUSAL =
  /\((?:the handler cannot catch this error|onAmbiguity is "refuse")\)| was not retried: (?!its child \S+ no longer exists)/;
const LOST_PART = /which the copy of the error of ".*" lacks/;
const CHILD_FOLLOWER = /retry its child .* was not retried: "(.*?)".* followed the failure of "(.*?)"\. If that was/;

/** A refusal names a form that the program has used. An explicit program gets none. */
export function* refusals(history: History): Findings {
  const failures = [...history.failures, ...history.childFailures].map(
    ({ text, time = Infinity }: { text: string; time?: number }) => ({
      text,
      isPlain: false,
      keepsSteps: history.retriesBetween(0, time).at(-1)?.keepsSteps === true,
    }),
  );
  for (const { text, isPlain, keepsSteps } of [...history.refusedRetries, ...failures]) {
    if (!REFUSAL.test(text)) continue;
    const form = ambiguousForm(history, text, isPlain) ?? (keepsSteps ? null : ambiguousChild(history, text));
    // Without `defaults`, the release does not store which receives have lost a race.
    const isUnknowable = history.mayBeUnmarked && text.includes("may have lost a race");
    if (history.program.isExplicit && !isUnknowable) yield broken("an explicit program was refused", text);
    else yield form === null ? broken("without a reason", text) : tolerated(form, text);
  }
  for (const decision of history.decisions) {
    if (REFUSAL.test(decision.error ?? "") && (history.isFollowed(decision) || history.hasCommitted(decision.run)))
      yield broken("a catch handled one", `${decision.at}: ${decision.error}`);
  }
}

function ambiguousForm(history: History, text: string, isPlain: boolean): string | null {
  const isShared = (pattern: RegExp): boolean => {
    const name = pattern.exec(text)?.[1];
    const calls = history.calls.filter(({ at }) => name !== undefined && storedNameAt(history, at) === name);
    return new Set(calls.map(({ at }) => at)).size > 1;
  };
  if (isPlain && text.includes("keepSteps")) return "a plain retry after later steps";
  if (isShared(/share the name "(.*?)"/)) return "a retry of calls that share a name";
  if (isShared(/receive\("(.*?)"\) was called while/)) return "concurrent receives with one name";
  if (text.includes("may have lost a race")) return "a retry of a race with a late message";
  if (LOST_PART.test(text) && history.errorTests.some(needsPrivateField)) return "a test of an error's private field";
  const { script, locked = [] } = history.program;
  if (text.includes("holds the lock") && script.some((each) => locked.includes(each.label) && waits(each)))
    return "a wait under a lock";
  const beforeRelease = /lock ".*?" was released after the step "(.*?)"/.exec(text)?.[1];
  if (beforeRelease !== undefined && wasReplayedUnderLock(history, beforeRelease))
    return "a step under a lock that was taken again";
  if (!text.includes("may belong to the handler")) return null;
  if (history.executions.some(({ work }) => work.isImplicit)) return "a write on the task in or beside a step";
  const writes = [...history.ofKind(history.effects, "effect"), ...history.ofKind(history.calls, "append", "publish")];
  // A step is open from its call until the handler has its result.
  const isBesideStep = writes.some(({ run, time }) =>
    history
      .ofKind(history.calls, "step")
      .filter((call) => call.run === run && call.time < time)
      .some(({ at }) => !history.results.some((each) => each.run === run && each.at === at && each.time < time)),
  );
  return isBesideStep ? "a write of the handler beside a step" : null;
}

/** Whether a run has called a step of this name under a lock, after its function had run in an earlier run. */
function wasReplayedUnderLock(history: History, name: string): boolean {
  return history.calls.some(
    ({ at, run, time }) =>
      history.nameAt(at) === name &&
      history.holds.some((hold) => hold.run === run && hold.time < time && time < (hold.end?.time ?? Infinity)) &&
      history.executions.some((each) => each.at === at && each.time < run.time),
  );
}

/** A parent's retry gives its failed child a plain one, even with `from`. The worker refuses that if the child was still running. */
function ambiguousChild(history: History, text: string): string | null {
  const [, follower, failed] = CHILD_FOLLOWER.exec(text) ?? [];
  if (follower === undefined) return null;
  const calls = history.calls.filter(({ at, run }) => run.taskId !== ROOT_ID && storedNameAt(history, at) === follower);
  const hasFollowed = history.executions.some(
    ({ at, run, end }) =>
      end?.isSuccess === false &&
      history.nameAt(at) === failed &&
      calls.some((call) => call.run.scope === run.scope && call.time > end.time),
  );
  return hasFollowed ? "a retry of a child after later steps" : null;
}

function storedNameAt(history: History, at: string): string | undefined {
  const [kind, name] = [history.instructionAt(at)?.kind, history.nameAt(at)];
  return kind === "append" || kind === "publish" ? `${kind}: ${name}` : name;
}

/** A catch takes the branch that it would for the original error, and a correct program gets no warning about errors. */
export function* errors(history: History): Findings {
  if (history.mayBeUnmarked) return;
  const { errorTests, warnings } = history;
  for (const each of errorTests) {
    if (each.isMatch === undefined || each.isMatch === each.expected || wasRefused(history, each)) continue;
    const detail = `${each.at}: ${ERROR_TESTS[each.test]} is ${each.isMatch}`;
    // `decisions` checks that such a replay starts no step that contradicts the history.
    const isWarned = warnings.some(({ code }) => code === "QUORATE_UNDECLARED_ERROR");
    yield each.test === "unlisted" && each.isReplayed && isWarned
      ? tolerated("an unlisted class failed instanceof in a replay, with a warning", detail)
      : broken(`a catch took the wrong branch (${each.test})`, detail);
  }
  for (const { code, text } of warnings) {
    if (/^QUORATE_(UNDECLARED|STEP)_ERROR$/.test(code) && !errorTests.some(testsUnlistedClass))
      yield broken("a correct program got a warning", text);
  }
}

/** The copy of an unlisted error cannot tell which class `instanceof` asks for. */
function testsUnlistedClass({ test, thrown }: ErrorTest): boolean {
  return thrown === "unlisted" && ERROR_TESTS[test].includes("instanceof");
}

/** The generated headers are in a private field too. */
function needsPrivateField({ test, expected }: ErrorTest): boolean {
  return expected && (test === "headers" || test === "private");
}

/** Whether the test has ended its run. A fault can keep that refusal from being stored. */
function wasRefused(history: History, test: ErrorTest): boolean {
  if (!needsPrivateField(test) || history.isFollowed(test) || history.hasCommitted(test.run)) return false;
  return (
    history.faults.length > 0 ||
    [...history.failures, ...history.childFailures].some(({ text }) => LOST_PART.test(text))
  );
}
