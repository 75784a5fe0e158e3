/** The rules about messages and requests, which only the top-level task receives. */
import { type History, type Result, ROOT_ID, successive } from "../history.ts";
import { broken, type Findings, tolerated } from "./finding.ts";

/** A message is taken once and in order, or stays pending. It never moves to a wait that had ended before it was sent. */
export function* messages(history: History): Findings {
  const results = history.ofKind(history.results, "receive", "request");
  const taken = results.filter(({ value }) => value !== null);
  const pending = history.tasks.get(ROOT_ID)?.pendingMessages ?? [];
  for (const [first, next] of successive(taken, ({ value }) => value)) {
    if (first.at === next.at || history.mayBeDiscarded(first, next.time)) continue;
    yield broken("taken twice", `${first.value} by ${first.at} and ${next.at}`);
  }
  for (const message of history.messages) {
    for (const taking of taken.filter(({ value }) => value === message.id)) {
      if (taking.run.time > (message.discardedAt ?? Infinity)) yield broken("taken after it was discarded", message.id);
      const ended = results.findLast(({ at, time }) => at === taking.at && time < message.time);
      // A retry opens the wait again, for the messages that are sent from then on.
      const retries = ended ? history.retriesBetween(ended.time, taking.time) : [];
      const isReopened = retries.some(({ time, calledAt = time }) => calledAt < (message.acceptedAt ?? Infinity));
      if (ended && !isReopened && !isDisplaced(history, ended)) {
        const detail = `${message.id} to ${taking.at}`;
        yield ended.hasLost && retries.some(({ isRewind }) => isRewind)
          ? tolerated("a late message won a race that a rewind had restarted", detail)
          : broken("moved to a wait that had ended", detail);
      }
      if (pending.includes(message.id) && !history.mayBeDiscarded(taking, Infinity))
        yield broken("taken, but still pending", message.id);
    }
  }
  const accepted = history.messages.filter(({ acceptedAt, discardedAt }) => acceptedAt !== undefined && !discardedAt);
  for (const [first, next] of successive(accepted, ({ name }) => name)) {
    const [early, late] = [first, next].map(({ id }) => taken.find(({ value }) => value === id));
    if (!late) continue;
    const calledAt = history.calls.find(({ at }) => at === early?.at)?.time ?? 0;
    const isOvertaken = early ? calledAt > late.time : pending.includes(first.id);
    if (isOvertaken && !history.retries.some(({ from }) => from))
      yield broken("out of order", `${next.id} before ${first.id}`);
  }
  // A message can go unreported if it arrives while a task without steps is being cancelled.
  const cancelledAt = history.faults.find(({ kind }) => kind === "cancel")?.time ?? Infinity;
  for (const [name, sent] of Map.groupBy(accepted, (message) => message.name)) {
    const missing = sent.filter(
      ({ id, acceptedAt = 0 }) =>
        acceptedAt < cancelledAt && !pending.includes(id) && !taken.some(({ value }) => value === id),
    );
    // A branch that the handler has abandoned may have taken one.
    const abandoned = history
      .ofKind(history.calls, "receive", "request")
      .filter(
        (call) =>
          history.nameAt(call.at) === name && !results.some(({ at, time }) => at === call.at && time > call.time),
      );
    if (missing.length > new Set(abandoned.map(({ at }) => at)).size)
      yield broken("lost", missing.map(({ id }) => id).join());
  }
}

/** Whether a retry has led to a new receive of that name before this one. Their order gives it this one's message. */
function isDisplaced(history: History, ended: Result): boolean {
  const retriedAt = history.retriesBetween(ended.time, Infinity).find(({ from }) => from)?.time ?? Infinity;
  const isNew = (position: string): boolean =>
    !history.calls.some(({ at, time }) => at === position && time < retriedAt);
  return ended.value !== null && history.results.some(({ at, value }) => value === ended.value && isNew(at));
}

/** The caller of a request gets the first answer of a call that took it. */
export function* requests(history: History): Findings {
  for (const { id, answer } of history.messages) {
    const takings = history.ofKind(history.results, "request").filter(({ value }) => value === id);
    const answered = takings.findIndex((taking) =>
      history.results.some(({ at, run }) => run === taking.run && at === `${taking.at}:answer`),
    );
    const possible = answered < 0 ? takings : takings.slice(0, answered + 1);
    if (answer === undefined && answered >= 0) yield broken("an answer was lost", id);
    if (answer !== undefined && !possible.some(({ at }) => at === answer))
      yield broken("the wrong answer", `${id} got ${answer}`);
  }
}
