/**
 * Entities: keyed state with synchronous methods. An entity is one record in the store, and has no owner. Any client runs a
 * method on its copy of the record, and saves the result if the record is unchanged.
 *
 *     get(key).method() ─▶ calls/executor.ts ─▶ calls/turn.ts ─▶ calls/draft.ts ─▶ core/apply.ts
 *                          a queue for each key   read, retry      one write          one run, pure
 *
 * Guarantees: calls of one key are linearizable. A call takes effect once or not at all, together with its alarms, tasks and
 * messages. No call passes a due alarm. Each alarm and each message takes effect once.
 *
 * Not guaranteed: that a method runs only once. docs/internals/entities.md has the stored layout and the reasons.
 */

import { partsOf } from "../client/kv/codec.ts";
import { identifier } from "../client/kv/names.ts";
import { standardSchema } from "../client/kv/standard-schema.ts";
import type { SessionSource } from "../client/session/session.ts";
import { SharedTable } from "../client/session/shared-state.ts";
import {
  badValue,
  checkOptions,
  ignoringFalsy,
  invalidArgument,
  type Rule,
  required,
  type Spec,
} from "../shared/arguments/check.ts";
import { isPlainObject, tagOf } from "../shared/arguments/describe.ts";
import * as is from "../shared/arguments/rules.ts";
import { period } from "../shared/arguments/times.ts";
import { follower } from "../work/tasks/store/options/when-ended.ts";
import type { Tasks } from "../work/tasks/tasks.ts";
import { OverdueCheck } from "./background/overdue-check.ts";
import { Executor } from "./calls/executor.ts";
import type { CallObserver } from "./calls/observer.ts";
import { EntityType } from "./entity-type.ts";
import { EntityTypeState } from "./store/type-state.ts";
import { type Definition, type EntityServices, EntityTypeContext } from "./type-context.ts";
import type { EntityDefinition } from "./types.ts";

const CALL = "entities.define";

const functions: Rule = (value, call, name) => {
  if (typeof value !== "object" || value === null || (!isPlainObject(value) && tagOf(value) !== "Module"))
    throw badValue(value, call, name, "give a plain object of functions");
  for (const [key, member] of Object.entries(value)) {
    // A handle with that method would pass for a promise.
    if (key === "then" || key === "__proto__")
      throw invalidArgument(`${call}: ${name} has the name "${key}": rename it`);
    if (tagOf(member) !== "Function")
      throw badValue(
        member,
        call,
        `${name}.${key}`,
        "give a synchronous function; do I/O in the caller, or submit a task",
      );
  }
  return value;
};

const DEFINITION: Spec<Definition> = {
  initial: required(is.anyFunction),
  methods: required(functions),
  alarms: functions,
  createdBy: is.arrayOf(identifier, 1),
  schema: standardSchema,
  codec: ignoringFalsy(is.codec),
  keepCallIdsMs: period,
  whenMessageFails: ignoringFalsy(follower),
};

/**
 * Keyed state whose calls take effect once, together with their alarms, tasks and messages.
 *
 * Young: upgrade steps are more likely here than elsewhere.
 * @example
 * ```ts
 * const counters = q.entities.define("counter", {
 *   initial: () => ({ count: 0 }),
 *   methods: { add: (counter, amount: number) => (counter.state.count += amount) },
 * });
 * console.log(await counters.get("visits").add(1));
 * ```
 */
export class Entities {
  readonly #writers: SessionSource;
  readonly #services: EntityServices;
  readonly #executor: Executor;
  readonly #states = new SharedTable<EntityTypeState>();

  /** @internal Use `q.entities`. */
  constructor(writers: SessionSource, tasks: Tasks) {
    this.#writers = writers;
    this.#services = { tasks, overdue: new OverdueCheck(writers.store) };
    this.#executor = new Executor(writers.store);
  }

  /**
   * Defines an entity type, without a request. Use the same definition in every client. Let the compiler infer the type
   * arguments; to name the state, annotate the result of `initial`.
   * @throws QuorateError `INVALID_ARGUMENT`
   */
  define<State, Methods, Alarms, Rest extends never, MethodName extends string, AlarmName extends string = never>(
    name: string,
    definition: EntityDefinition<State, Methods, Alarms, MethodName, AlarmName, Rest>,
  ): EntityType<
    State,
    NoInfer<{
      [Name in keyof Methods]: Methods[Name] extends (entity: never, ...args: infer Args) => infer Result
        ? (...args: Args) => Result
        : never;
    }>
  > {
    is.nameOf("entity")(name, CALL, "name");
    const checked = withSchemaOfCodec(checkOptions(CALL, definition as unknown as Definition, DEFINITION));
    const unknown = checked.createdBy?.find((method) => !Object.hasOwn(checked.methods, method));
    if (unknown !== undefined) throw badValue(unknown, CALL, "a name in createdBy", "give the name of a method");
    const state = this.#states.get(name, () => new EntityTypeState(this.#writers, name));
    return new EntityType(new EntityTypeContext(state, this.#services, checked), this.#executor);
  }

  /** @internal For `checkWorkflow`. */
  observe(observer: CallObserver): void {
    this.#services.observer = observer;
  }

  /** @internal */
  close(): void {
    this.#services.overdue.close();
  }
}

/** The schema of `json(schema)` describes the state, so it must not refuse arguments and results. */
function withSchemaOfCodec(definition: Definition): Definition {
  const parts = definition.codec && partsOf(definition.codec);
  if (parts === undefined) return definition;
  if ((definition.schema ?? parts.schema) !== parts.schema)
    throw invalidArgument(`${CALL}: the codec has another schema than the option schema; remove one of them`);
  return { ...definition, codec: parts.format, schema: parts.schema };
}
