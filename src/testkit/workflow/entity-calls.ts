/**
 * Finds a call that changes an entity, and changes it again when a crash makes its step or handler repeat it.
 *
 * A repetition is harmless if it leaves what it would have left without the first call, as `set()` does. That is decided by
 * applying it to the records from before and after the first call, so alarms, messages and other calls in between do not count.
 */
import { isDeepStrictEqual } from "node:util";
import type { Quorate } from "../../api/quorate.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import type { MethodApplied } from "../../entities/calls/observer.ts";
import type { Effect } from "../../entities/calls/staged-effects.ts";
import { applyMethod } from "../../entities/core/apply.ts";
import type { Behaviour } from "../../entities/core/behaviour.ts";
import type { Alarm, EntityRecord } from "../../entities/core/record.ts";
import { numbered, type Scope, type TracedWorker } from "./scopes.ts";

export const ENTITY_REMEDY: string =
  "Make each call in its own step, and give the step's or task's context as its callId: get(key, { callId: step }). " +
  "A transaction takes no callId, so read and put one key in it that marks it as done.";

interface Change extends MethodApplied {
  readonly type: Behaviour<Effect>;
  readonly worker: TracedWorker;
  readonly scope: Scope;
}

export class EntityCalls {
  /** Describes the first call that has taken effect twice. */
  repeated: string | undefined;
  readonly #currentScope: () => Scope | undefined;
  /** By the label of the scope, and then by the numbered call. */
  readonly #changes = new Map<string, Map<string, Change>>();

  constructor(currentScope: () => Scope | undefined) {
    this.#currentScope = currentScope;
  }

  watch(q: Quorate, worker: TracedWorker): void {
    // By the signal of each transaction, the calls of its latest attempt. They count only if that commits.
    const uncommitted = new WeakMap<AbortSignal, (() => void)[]>();
    q.entities.observe((type, subject, attempt) => {
      const scope = this.#currentScope();
      if (scope === undefined) return undefined;
      const count = (): ((applied: MethodApplied) => void) => {
        const call = numbered(scope, subject);
        return (applied) => this.#add(call, { ...applied, type, worker, scope });
      };
      if (attempt === undefined) return count();
      return (applied) => uncommitted.get(attempt.signal)?.push(() => count()(applied));
    });
    const run = q.transactions.run.bind(q.transactions);
    q.transactions.run = async (work, options) => {
      if (typeof work !== "function") return await run(work, options);
      let calls: (() => void)[] = [];
      const result = await run((tx) => {
        uncommitted.set(tx.signal, (calls = []));
        return work(tx);
      }, options);
      for (const add of calls) add();
      return result;
    };
  }

  /** Call it when a task continues as a new run, whose calls are not repetitions. */
  forget(label: string): void {
    this.#changes.delete(label);
  }

  #add(call: string, change: Change): void {
    if (change.applied.record === change.position.record && change.applied.effects.length === 0) return;
    const { label } = change.scope;
    const changes = this.#changes.get(label) ?? new Map<string, Change>();
    const first = changes.get(call);
    this.#changes.set(label, changes.set(call, change));
    if (first === undefined || !first.worker.isDead || first.worker === change.worker) return;
    // After a failure, the next attempt may continue with the items that remain.
    if (first.scope.hasThrown && first.invocation.args !== change.invocation.args) return;
    if (!isHarmless(first, change)) this.repeated ??= `${call} in ${label} took effect twice`;
  }
}

function isHarmless(first: Change, second: Change): boolean {
  const repeatsTask = first.applied.effects.length > 0 && second.applied.effects.some(({ options }) => !options.id);
  if (repeatsTask) return false;
  const { type, invocation } = second;
  const { position } = first;
  const after = (record: EntityRecord | null): unknown => {
    // An alarm without a delay would have run in between.
    const alarms = record?.alarms.filter(({ at }) => at > position.now) ?? [];
    const outcome = applyMethod(type, { ...position, record: record && { ...record, alarms } }, invocation);
    const left = "thrown" in outcome ? record : outcome.record;
    return left && [type.decode(left.state, position.subject), left.alarms.toSorted(byName)];
  };
  try {
    return isDeepStrictEqual(after(position.record), after(first.applied.record));
  } catch (error) {
    // The first call has deleted an entity that this method does not create.
    if (hasCode(error, "NOT_FOUND")) return true;
    throw error;
  }
}

function byName(a: Alarm, b: Alarm): number {
  return a.name.localeCompare(b.name) || a.id.localeCompare(b.id);
}
