/** Checks that the alarms, messages and tasks of committed runs, and no others, have taken effect once by the end of the run. */
import type { EntityHistory, Run } from "../../entities/history.ts";
import type { Violation } from "../../history.ts";
import { violation } from "../describe.ts";
import { type Commit, type Commits, lengthAt, runText } from "./commits.ts";

const ALARMS = "each alarm takes effect once, at its time";
const NOT_PASSED = "no call passes a due alarm";
const MESSAGES = "each message takes effect once, or fails";
const ORDER = "a sender's messages run in order";
const TASKS = "tasks commit once with their call";

export function checkAlarms({ attempts, runs }: EntityHistory, commits: Commits): Violation | null {
  const unchanged: Run[] = [];
  for (const { operation, outcome, wallClock } of attempts) {
    if (outcome.type !== "changed" && outcome.type !== "unchanged") continue;
    const run = runs[outcome.run] as Run;
    if (outcome.type === "unchanged") unchanged.push(run);
    // The result of a repetition may be that of another attempt.
    if (
      run.now < Math.floor(wallClock) &&
      !attempts.some((each) => each.operation === operation && each.wallClock !== wallClock)
    )
      return violation(NOT_PASSED, `${runText(run)} has seen a time before its call at ${wallClock}`);
  }
  const readers = Map.groupBy(unchanged, ({ account, parent }) => `${account} ${lengthAt(commits, parent)}`);
  for (const [account, sequence] of commits.byAccount) {
    const found = replayAlarms(sequence, (length) => readers.get(`${account} ${length}`) ?? []);
    if (found !== null) return found;
  }
  return null;
}

/** @param readersAt returns the runs that have seen this many commits, and changed nothing */
function replayAlarms(sequence: readonly Commit[], readersAt: (length: number) => readonly Run[]): Violation | null {
  const pending = new Map<string, number>();
  const checkNoneDue = (run: Run): Violation | null => {
    const due = pending.entries().find(([, at]) => at <= run.now);
    return due === undefined ? null : violation(NOT_PASSED, `${runText(run)} has passed ${due[0]}, due at ${due[1]}`);
  };
  for (const { run, position } of sequence) {
    if (run.now < (sequence[position - 1]?.run.now ?? 0))
      return violation(ALARMS, `time went back for ${runText(run)}`);
    let found = run.kind === "alarm" ? takeAlarm(pending, run) : checkNoneDue(run);
    for (const { name, at } of run.alarms) {
      if (at === null) pending.delete(name);
      else pending.set(name, at);
    }
    for (const reader of readersAt(position + 1)) found ??= checkNoneDue(reader);
    if (found !== null) return found;
  }
  const [left] = pending.keys();
  return left === undefined ? null : violation(ALARMS, `${left} has never run`);
}

function takeAlarm(pending: Map<string, number>, run: Run): Violation | null {
  const at = pending.get(run.operation);
  if (at === undefined) return violation(ALARMS, `${runText(run)} has run before, was cleared, or was never stored`);
  if (at > run.now) return violation(ALARMS, `${runText(run)} is not due until ${at}`);
  if (at > Math.min(...pending.values())) return violation(ALARMS, `${runText(run)} has passed an earlier alarm`);
  pending.delete(run.operation);
  return null;
}

export function checkMessages({ failedMessages }: EntityHistory, { byRun, byAccount }: Commits): Violation | null {
  const received = byRun.values().filter(({ run }) => run.kind === "message");
  const deliveries = Map.groupBy(received, ({ run }) => run.operation);
  for (const sequence of byAccount.values()) {
    const latest = new Map<string, Commit>();
    for (const { name, to } of sequence.flatMap(({ run }) => run.messages)) {
      const own = deliveries.get(name) ?? [];
      deliveries.delete(name);
      const hasFailed = failedMessages.has(name);
      if (own.length !== (hasFailed ? 0 : 1) || own.some(({ run }) => run.account !== to)) {
        const sentence = `${name} to ${to} has ${hasFailed ? "failed, and " : ""}taken effect ${own.length} times`;
        return violation(
          MESSAGES,
          sentence,
          own.map(({ run }) => runText(run)),
        );
      }
      const [delivery, previous] = [own[0], latest.get(to)];
      if (delivery === undefined) continue;
      if (previous !== undefined && delivery.position < previous.position)
        return violation(ORDER, `${runText(delivery.run)} has overtaken ${runText(previous.run)}`);
      latest.set(to, delivery);
    }
  }
  const [unsent] = deliveries.keys();
  return unsent === undefined ? null : violation(MESSAGES, `${unsent} has taken effect, but its sender's run has not`);
}

export function checkTasks({ runs, tasks }: EntityHistory, { byRun }: Commits): Violation | null {
  for (const run of runs) {
    const [count, expected] = [tasks.get(run.index)?.size ?? 0, run.hasTask && byRun.has(run.index) ? 1 : 0];
    if (count !== expected) return violation(TASKS, `${runText(run)} has ${count} tasks instead of ${expected}`);
  }
  return null;
}
