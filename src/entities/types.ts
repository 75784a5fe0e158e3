/** The types of definitions, and of what methods and callers get. */
import type { CallOptions } from "../client/connection/store.ts";
import type { Codec } from "../client/kv/codec.ts";
import type { StandardSchema } from "../client/kv/standard-schema.ts";
import type { SubmitOptions } from "../work/tasks/store/options/options.ts";
import type { Follower } from "../work/tasks/store/options/when-ended.ts";

/** When an alarm is due. With an `id`, an entity can have several alarms of one name. */
export type AlarmTime = { readonly id?: string | number } & (
  | { readonly delayMs: number; readonly at?: never }
  | { readonly at: number | Date; readonly delayMs?: never }
);

/** The type of `setAlarm`, for the names of alarms or for their arguments by name. */
export type SetAlarm<Alarms> = [Alarms] extends [string]
  ? // biome-ignore lint/suspicious/noExplicitAny: it must accept a function that checks the arguments
    (name: Alarms, when: AlarmTime, ...args: any[]) => void // oxlint-disable-line typescript/no-explicit-any
  : <Name extends keyof Alarms>(
      name: Name,
      when: AlarmTime,
      ...args: Alarms[Name] extends readonly unknown[] ? Alarms[Name] : never
    ) => void;

/** The options of a task that an entity submits. */
export type EntitySubmitOptions = Omit<SubmitOptions, keyof CallOptions | "debounce" | "unique">;

/** The members of `Entity`. */
export interface EntityMembers<State, AlarmName, Set> {
  readonly key: string;
  /** A copy for this run. Change it, or assign another. */
  state: State;
  /** In Unix milliseconds. It does not go back while the entity is stored, unless clocks differ by over a minute. */
  readonly now: number;
  /** Sets the alarm with this name and ID, in place of an earlier one. Further arguments go to its function. */
  readonly setAlarm: Set;
  readonly clearAlarm: (name: AlarmName, which?: { readonly id?: string | number }) => void;
  /** Submits a task of a type of the same client, if and only if the call takes effect. */
  readonly submit: <In>(
    type: { readonly name: string; submit(input: In, options?: SubmitOptions): unknown },
    input: NoInfer<In>,
    options?: EntitySubmitOptions,
  ) => void;
  /**
   * Returns the methods of another entity of the same client. Calling one sends a message, if and only if this call takes
   * effect. Each runs once, after this entity's earlier messages to that key.
   */
  readonly send: <Methods>(type: { readonly "~methods"?: Methods }, key: string) => EntitySender<Methods>;
  /** Removes the state and the alarms. The entity's call IDs stay. */
  readonly delete: () => void;
}

/**
 * The first argument of a method or alarm. All that is done through it commits together, and it is valid until the return.
 * Name it for a helper function. One that sets alarms also gives their names, or their arguments by name.
 * @example
 * ```ts
 * function extend(lot: Entity<Lot, { close: [winner: string] }>) {
 *   lot.setAlarm("close", { delayMs: 10_000 }, lot.state.bidder);
 * }
 * ```
 */
export type Entity<State, Alarms extends string | object = never> = EntityMembers<
  State,
  Alarms extends string ? Alarms : keyof Alarms,
  [Alarms] extends [never]
    ? { name: string; "to set an alarm, name it: Entity<State, 'close'>"?: never }
    : SetAlarm<Alarms>
>;

/** What a method may return: any value but a promise. */
// biome-ignore lint/suspicious/noConfusingVoidType: a method may return nothing
export type NotAPromise = void | null | string | number | boolean | bigint | (object & NoThen);

/** The compiler's error for an asynchronous method ends with this text. */
type NoThen = { readonly then?: "a method must be synchronous: submit a task for I/O" };

/** The arguments of each alarm, after the entity. */
export type AlarmArguments<Names extends string, Alarms> = {
  [Name in Names]: Alarms extends Record<Name, (entity: never, ...args: infer Args) => unknown> ? Args : unknown[];
};

/**
 * A method or alarm. The compiler types `entity` before it has seen the alarms, so two things make it resolve their
 * arguments later: they are only in the constraint of `Set`, and the rest parameter is a type parameter.
 */
export type EntityMethod<State, Names extends string, Alarms, Rest extends never> = <
  Set extends SetAlarm<AlarmArguments<Names, Alarms>>,
>(
  this: void,
  entity: EntityMembers<State, Names, Set>,
  ...args: Rest
) => NotAPromise;

/** The settings of an entity type. Use the same in every client. */
export interface EntityOptions<MethodName extends string = string> {
  /**
   * The methods that create an entity; default: all. For a key that is not stored, the others reject with `NOT_FOUND`, and
   * their messages are dropped. Set it if you delete or erase entities, or a late call would create them again.
   */
  readonly createdBy?: readonly MethodName[];
  /** Checks each changed state, without the fields of other deploys. Its output is not used. */
  readonly schema?: StandardSchema;
  /**
   * Encodes states, arguments and results; default: JSON that keeps dates, bigints, maps, sets, bytes and the client's
   * `classes`. With `encrypted()`, everything but the keys and call IDs is encrypted.
   */
  readonly codec?: Codec<unknown>;
  /** How long a `callId` that is a string is kept, in ms; default: a day. */
  readonly keepCallIdsMs?: number;
  /** A task type that gets one task for each message to this type that has failed, as with `whenEnded`. */
  readonly whenMessageFails?: Follower;
}

/** The argument of `q.entities.define()`. The compiler infers from its parts in order, and must get the alarms first. */
export type EntityDefinition<
  State,
  Methods,
  Alarms,
  MethodName extends string,
  AlarmName extends string,
  Rest extends never,
> = {
  /** Returns the state of a new entity. A field that a deploy adds here is also filled in for stored ones. */
  readonly initial: () => State;
  readonly methods: Methods;
  readonly alarms?: Alarms;
} & {
  readonly methods: { readonly [Name in MethodName]: unknown };
  readonly alarms?: { readonly [Name in AlarmName]: unknown };
} & {
  /** Synchronous functions, which may run again. A return stores the changes, and a throw stores nothing. */
  readonly methods: Readonly<Record<string, EntityMethod<State, NoInfer<AlarmName>, Alarms, Rest>>>;
  /** The functions that `setAlarm` names. A due one runs before any call. */
  readonly alarms?: Readonly<Record<string, EntityMethod<State, NoInfer<AlarmName>, Alarms, Rest>>>;
} & EntityOptions<NoInfer<MethodName>>;

/** Options of `EntityType.get`. */
export interface EntityCallOptions extends CallOptions {
  /**
   * Names one call of this key. A repetition gets the first result, and any other call gets `MISMATCH`. A call that has
   * thrown stores nothing, so its repetition runs again. Inside a task, give the task's or step's context, which is kept for
   * as long as the task can be retried.
   */
  readonly callId?: string | { readonly signal: AbortSignal; readonly attempt: number } | undefined;
}

/** The methods of one entity, as its callers see them. */
export type EntityHandle<Methods> = {
  readonly [Name in keyof Methods]: Methods[Name] extends (...args: infer Args) => infer Result
    ? (...args: Args) => Promise<Result>
    : never;
};

/** The methods of one entity, as messages. */
export type EntitySender<Methods> = {
  readonly [Name in keyof Methods]: Methods[Name] extends (...args: infer Args) => unknown
    ? (...args: Args) => void
    : never;
};

/** The input of a task of the type `<name>/sends`. */
export interface EntityMessage {
  readonly from: { readonly type: string; readonly key: string };
  /** The recipient's key. */
  readonly key: string;
  readonly method: string;
  readonly args: readonly unknown[];
}
