/** One definition in one client: its functions, codec and task types. It is the `Behaviour` that the core applies. */
import type { Store } from "../client/connection/store.ts";
import { inHandlerTime } from "../client/context/handler-time.ts";
import { handleIfPromise } from "../client/kv/codec-calls.ts";
import { invalidArgument } from "../shared/arguments/check.ts";
import { registryOf } from "../shared/arguments/classes.ts";
import { type MethodRun, runAs } from "../shared/arguments/method-guard.ts";
import { checkFormat, checkPlaintext } from "../work/storage/format-version.ts";
import type { Tasks, TaskType } from "../work/tasks/tasks.ts";
import type { OverdueCheck } from "./background/overdue-check.ts";
import { messageTasks, type WakeInput, wakeTasks } from "./background/task-types.ts";
import { recipientOf, taskEffect } from "./calls/effects.ts";
import type { CallObserver } from "./calls/observer.ts";
import type { Effect } from "./calls/staged-effects.ts";
import type { Behaviour, Methods, Recipient } from "./core/behaviour.ts";
import { pathsOf } from "./core/fields.ts";
import { MAX_VALUE_BYTES } from "./core/limits.ts";
import { EntityCodec } from "./store/entity-codec.ts";
import type { TypeMarks } from "./store/shared-reads.ts";
import type { EntityTypeState } from "./store/type-state.ts";
import type { EntityMessage, EntityOptions } from "./types.ts";

export interface Definition extends EntityOptions {
  readonly initial: () => unknown;
  readonly methods: Methods;
  readonly alarms?: Methods;
}

/** What a type needs of its client. */
export interface EntityServices {
  readonly tasks: Tasks;
  readonly overdue: OverdueCheck;
  observer?: CallObserver;
}

export class EntityTypeContext implements Behaviour<Effect> {
  readonly name: string;
  readonly store: Store;
  readonly state: EntityTypeState;
  readonly services: EntityServices;
  readonly definition: Definition;
  readonly methods: Methods;
  readonly methodNames: readonly string[];
  readonly alarms: Methods;
  readonly createdBy: readonly string[] | undefined;
  readonly codec: EntityCodec;
  #fields: readonly string[] | undefined;
  #wakes: TaskType<WakeInput, void> | undefined;
  #messages: TaskType<EntityMessage, void> | undefined;

  constructor(state: EntityTypeState, services: EntityServices, definition: Definition) {
    this.name = state.name;
    this.store = state.store;
    this.state = state;
    this.services = services;
    this.definition = definition;
    this.methods = definition.methods;
    this.methodNames = Object.keys(definition.methods);
    this.alarms = definition.alarms ?? {};
    this.createdBy = definition.createdBy;
    this.codec = new EntityCodec(state.name, definition.codec, registryOf(state.store));
  }

  get fields(): readonly string[] {
    return (this.#fields ??= pathsOf(this.initial(`entities ${JSON.stringify(this.name)}`)));
  }

  get wakes(): TaskType<WakeInput, void> {
    return (this.#wakes ??= wakeTasks(this.services.tasks, this.name));
  }

  get messages(): TaskType<EntityMessage, void> {
    return (this.#messages ??= messageTasks(this.services.tasks, this.name, { codec: this.definition.codec }));
  }

  /** It is a copy, so that a method cannot change a constant that `initial()` returns. */
  initial(subject: string): unknown {
    const state = this.invoke(`${subject}: initial()`, this.definition.initial);
    return this.decode(this.encode(state, subject, "the result of initial()", MAX_VALUE_BYTES), subject);
  }

  encode(value: unknown, subject: string, name: string, maxBytes: number): string {
    return this.codec.encode(value, subject, name, maxBytes);
  }

  decode(text: string, subject: string): unknown {
    return this.codec.decode(text, subject);
  }

  invoke(subject: string, run: () => unknown): unknown {
    const method: MethodRun = { subject, refusal: null };
    const result = inHandlerTime(this.store.clock, () => runAs(method, run));
    const isPromise = handleIfPromise(result);
    if (method.refusal !== null) throw method.refusal;
    if (isPromise) throw invalidArgument(`${subject} must be synchronous: do I/O in the caller, or submit a task`);
    return result;
  }

  task(subject: string, type: unknown, input: unknown, options: unknown): Effect {
    return runAs(null, () => taskEffect(this, subject, type, input, options));
  }

  recipient(subject: string, from: string, type: unknown, key: unknown): Recipient<Effect> {
    return recipientOf(this, subject, from, type, key);
  }

  /**
   * Call it before a write that follows a read. A server logs even the writes that it refuses, so a condition would not do.
   * @throws QuorateError `MISMATCH`; `ENCRYPTION_KEY_MISSING` if the type is encrypted, and this definition is not
   */
  checkMarks({ format }: TypeMarks): void {
    if (format === undefined) return;
    checkFormat(this.state.keys, { value: format });
    if (this.codec.encryption === undefined) checkPlaintext(this.state.keys, format);
  }

  /** Marks an encrypted type, and compares its secrets. It returns a promise only for the first writes, and never rejects. */
  beforeWrite(): Promise<unknown> | undefined {
    const { settings, writers } = this.state;
    const { encryption } = this.codec;
    if (encryption === undefined) return undefined;
    const [marking, checking] = [settings.markEncrypted(encryption), settings.secrets.beforeUse(encryption, writers)];
    return (marking ?? checking) && Promise.all([marking, checking]);
  }
}
