/** The object that a task handler receives. The worker uses only the `Attempt` behind it, so a handler may change any member. */
import { CLASSES, type ClassRegistry } from "../../../../shared/arguments/classes.ts";
import { asContext } from "../../../../shared/arguments/context.ts";
import { TASK_INFO, type TaskInfo } from "../../format/task/task-info.ts";
import type { StepMethods } from "../../run/steps/step-methods.ts";
import type { RunningTask } from "../../run/workflow-context.ts";
import { REPEATED_WORK, type RepeatedWork } from "../../store/repeated-work.ts";
import type { TaskContext } from "../../store/task-context.ts";
import { RUN_ID, runIdOf } from "./run-id.ts";

/** A private field would be out of reach through a proxy or `Object.create()`. */
const ATTEMPT = Symbol("attempt");

/** Makes `attempt` the source of the members that `context` forwards. */
export function setAttempt(context: object, attempt: object): void {
  Object.defineProperty(context, ATTEMPT, { value: attempt, configurable: true });
}

/** Returns the `Attempt` of a handler's context or of a task in a batch, and any other value unchanged. */
export function attemptOf(value: unknown): unknown {
  return (value as { readonly [ATTEMPT]?: unknown } | null | undefined)?.[ATTEMPT] ?? value;
}

/** What a context forwards to. */
interface Source<State> extends TaskContext<State>, Pick<RunningTask<State>, "continueWith"> {
  readonly methods: StepMethods;
  readonly classes: ClassRegistry;
  readonly repeatedWork: RepeatedWork;
  /** Returns `fence`, and records that the handler has it. */
  takeFence(): bigint;
}

/** Assignable like the other members, for a wrapper that replaces one. */
function setterOf(name: string): (this: object, value: unknown) => void {
  return function (value) {
    Object.defineProperty(this, name, { value, writable: true, enumerable: true, configurable: true });
  };
}

/** An own property, so that a spread copies it. */
const FENCE: PropertyDescriptor = {
  configurable: true,
  enumerable: true,
  get(this: { readonly [ATTEMPT]?: Source<unknown> }) {
    return this[ATTEMPT]?.takeFence();
  },
  set: setterOf("fence"),
};

const OWN_MEMBERS = ["signal", "state", "info", "log", "continueWith"] as const;
const STEP_MEMBERS = [
  "step",
  "sleep",
  "receive",
  "receiveRequest",
  "call",
  "spawn",
  "group",
  "race",
  "onCancel",
  "patched",
  "hasStep",
  "publish",
  "append",
] as const;

class HandlerContext {
  static {
    asContext(this.prototype);
    // Inherited getters, because reading a member starts what it needs, and a spread must start nothing.
    const forward = (name: string, memberOf: (source: Source<unknown>) => unknown): void => {
      Object.defineProperty(this.prototype, name, {
        configurable: true,
        get(this: { readonly [ATTEMPT]?: Source<unknown> }) {
          return this[ATTEMPT] && memberOf(this[ATTEMPT]);
        },
        set: setterOf(name),
      });
    };
    for (const name of OWN_MEMBERS) forward(name, (source) => source[name]);
    for (const name of STEP_MEMBERS) forward(name, ({ methods }) => methods[name]);
    Object.defineProperty(this.prototype, REPEATED_WORK, {
      get(this: { readonly [ATTEMPT]?: Source<unknown> }) {
        return this[ATTEMPT]?.repeatedWork;
      },
    });
  }

  readonly [RUN_ID]: string | undefined;
  readonly [TASK_INFO]: TaskInfo;
  readonly [CLASSES]: ClassRegistry;

  constructor(source: Source<unknown>) {
    const { id, attempt, guard, dependencies, checkpoint, progress, heartbeat, effect } = source;
    Object.assign(this, { id, attempt, guard, dependencies, checkpoint, progress, heartbeat, effect });
    Object.defineProperty(this, "fence", FENCE);
    this[RUN_ID] = runIdOf(source);
    this[TASK_INFO] = source.info();
    this[CLASSES] = source.classes;
    setAttempt(this, source);
  }
}

export function contextFor<State>(attempt: Source<State>): RunningTask<State> {
  return new HandlerContext(attempt) as object as RunningTask<State>;
}
