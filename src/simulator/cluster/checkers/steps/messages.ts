/**
 * Checks the messages that each run of a handler receives. A run starts from the top, so it sees all that its task has
 * received so far. A message that is lost and not overtaken leaves its workflow waiting, which fails the liveness check.
 */
import { acknowledgedAt, type FlowMessage, type HandlerRun, type Workflow } from "../../steps/history.ts";
import { runText, type StepsChecker } from "./workflow-view.ts";

export const messages: StepsChecker = {
  name: "messages are received once and in order",
  *check({ tasks }) {
    for (const { workflow, runs } of tasks.values()) {
      if (workflow === null) continue;
      /** When any run first reached each instruction. A timeout counts from no earlier than that. */
      const firstReached = new Map<number, number>();
      for (const [label, reached] of runs.flatMap((run) => [...run.reached])) {
        firstReached.set(label, Math.min(reached.order, firstReached.get(label) ?? reached.order));
      }
      for (const run of runs) yield* checkRun(run, runs, workflow, firstReached);
    }
  },
};

function* checkRun(
  run: HandlerRun,
  runs: readonly HandlerRun[],
  { messages: sent, retries }: Workflow,
  firstReached: ReadonlyMap<number, number>,
): Iterable<string> {
  const unreceived = new Set(sent);
  const skipped = (name: string, before: number): FlowMessage | undefined =>
    [...unreceived].find((message) => message.name === name && acknowledgedAt(message) < before);
  for (const { label, seen } of run.observations) {
    const subject = `instruction ${label} of ${runText(run)}`;
    if (seen.kind === "timeout") {
      const early = skipped(seen.name, firstReached.get(label) ?? 0);
      if (early !== undefined) yield `${subject} timed out, although message ${early.number} was sent before it began`;
    }
    if (seen.kind !== "message") continue;
    const message = sent.find(({ number, name }) => number === seen.message && name === seen.name);
    const effective = message?.sends.find(({ outcome }) => outcome !== "refused");
    if (message === undefined || effective === undefined) {
      yield `${subject} received message ${seen.message}, which was rejected or not sent to it`;
    } else if (!unreceived.delete(message)) {
      yield `${subject} received message ${seen.message} a second time`;
    } else if (!runsBeforeRetry(run, runs, retries).some((earlier) => hasReceived(earlier, label, message))) {
      const earlier = [...unreceived].find(
        (other) =>
          other.name === seen.name &&
          acknowledgedAt(other) < effective.invoked.order &&
          !mayOvertake(message, other, retries),
      );
      if (earlier !== undefined)
        yield `${subject} received message ${seen.message} before the earlier ${earlier.number}`;
    }
  }
}

/** After `retry({ from })`, a receive takes its own message again, even if its branch now gets there before another. */
function runsBeforeRetry(run: HandlerRun, runs: readonly HandlerRun[], retries: Workflow["retries"]): HandlerRun[] {
  const retried = [...retries].filter(({ hasFrom, invoked }) => hasFrom && invoked.order < run.began.order);
  return runs.filter(({ index, began }) => {
    return index < run.index && retried.some(({ returned }) => returned === null || began.order < returned.order);
  });
}

function hasReceived({ observations }: HandlerRun, receive: number, { number }: FlowMessage): boolean {
  return observations.some(
    ({ label, seen }) => label === receive && seen.kind === "message" && seen.message === number,
  );
}

/** `retry({ from })` keeps the older messages for their own receives, so an earlier receive can only take a newer one. */
function mayOvertake(newer: FlowMessage, older: FlowMessage, retries: Workflow["retries"]): boolean {
  const sentAt = older.sends[0]?.invoked.order ?? 0;
  return [...retries].some(
    ({ hasFrom, invoked, returned }) =>
      hasFrom && (returned === null || sentAt < returned.order) && invoked.order < acknowledgedAt(newer),
  );
}
