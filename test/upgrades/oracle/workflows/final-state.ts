/** Adds what the store holds at the end of a scenario to its facts. */
import type { EndedTask, Quorate, TaskType } from "../../../../src/index.ts";
import { type Journal, workflowOf } from "./journal.ts";
import { EFFECTS, type Input } from "./probe.ts";

/** A start and an end that are closer than this are a tie. */
const TIE_MS = 20;

export async function readFinalState(
  q: Quorate,
  types: readonly TaskType<Input, string>[],
  journal: Journal,
  followers: readonly EndedTask[],
): Promise<void> {
  const { facts, notes, scopes, starts, timeLimits } = journal;
  // Iterations of a continued workflow and retries can give several children one scope.
  const add = (fact: string, text: string) =>
    facts.set(fact, [...(facts.get(fact)?.split(" and ") ?? []), text].sort().join(" and "));
  const ends = new Map<string, number>();
  for (const type of types) {
    for await (const { id } of type.list()) {
      const status = await type.handle(id).status({ details: true });
      const { state, stage, result, reason, labels, finishedAt } = status;
      const { scope } = status.input as Input;
      scopes.set(id, scope);
      ends.set(scope, finishedAt ?? Number.POSITIVE_INFINITY);
      // The wording of the library's own reasons may change.
      const cause = state === "failed" && (/injected <.*?>/.exec(reason)?.[0] ?? "by the library");
      const parts = [stage ?? state, cause, result, labels?.customer && `for ${labels.customer}`];
      add(`task ${scope}`, parts.filter(Boolean).join(" "));
      if (/#\d+$/.test(scope) && finishedAt > timeLimits.get(workflowOf(scope)))
        notes.set(`race of ${workflowOf(scope)}`, "with a late group");
    }
  }
  for (const [scope, { exclusive, at }] of starts) {
    for (const [other, start] of starts) {
      if (start.exclusive === exclusive && start.at < at - TIE_MS && ends.get(other) > at + TIE_MS)
        add(`start of ${scope} before the end of`, other);
    }
  }
  for (const { id, state } of followers) add(`followers of ${scopes.get(id) ?? "deleted tasks"}`, state);
  for await (const { key, value } of q.kv.range({ prefix: EFFECTS })) facts.set(key, String(value));
}
