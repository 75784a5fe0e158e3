/** Implements `call` and `spawn`. A spawned child is a call that is not awaited yet, and a step that waits for its submission. */

import { hasCode } from "../../../../client/context/operation-context.ts";
import { clusterContext } from "../../../../client/session/cluster-context.ts";
import { isRefusal } from "../../../../client/session/errors.ts";
import { checkOptions, type Spec } from "../../../../shared/arguments/check.ts";
import { isContext } from "../../../../shared/arguments/context.ts";
import { waitLimit } from "../../../../shared/arguments/times.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { cancelChildren } from "../../admin/changes/cancel.ts";
import { encodeMessageValue, nullMessage, sendMessage } from "../../admin/messages/mailbox.ts";
import type { Step } from "../../format/steps/step-format.ts";
import type { TaskReference } from "../../format/task/record.ts";
import { withDelay } from "../../store/options/options.ts";
import { rejectUnique } from "../../store/options/unique-options.ts";
import type { TaskTypeContext } from "../../store/type-context.ts";
import type { ChildOptions } from "../context.ts";
import type { Replay } from "../replay.ts";
import type { Actions, Call, StepCalls } from "../run-parts.ts";
import { warnChildNeedsSlot } from "../step-warnings.ts";
import type { ChildHandle, RunningStep } from "../workflow-context.ts";
import { CHILD, type ChildType, childTypeOf, startChild } from "./children.ts";
import { knownOptions } from "./known-options.ts";
import type { PendingCalls } from "./pending-calls.ts";
import { type AttemptRunner, runAttempts } from "./step-retries.ts";

export interface ChildRunner extends AttemptRunner, Pick<StepCalls, "call" | "onError"> {
  readonly pending: Pick<PendingCalls, "lockAround" | "isOnly">;
  readonly replay: Pick<Replay, "isBehind" | "childCalls">;
  readonly mayStay: boolean;
  wait(step: Step, call: Call): void;
  trackSubmission(submission: Promise<unknown>): void;
}

interface ChildArguments {
  readonly name: string;
  readonly type: unknown;
  readonly input: unknown;
  readonly options: ChildOptions | undefined;
}

const STARTED_CHILD: Spec<ChildOptions> = { ...CHILD, delayMs: waitLimit };
/** A parent reads the outcomes of all its children at once, so only the first ones may have large errors. */
const CHILDREN_WITH_LARGE_ERRORS = 64;

/** @param onSubmitted gets undefined if the submission was refused */
export function callChild(
  runner: ChildRunner,
  { name, type: given, input, options: unchecked }: ChildArguments,
  onSubmitted?: (child: TaskReference | undefined) => void,
): Promise<unknown> {
  const isSpawned = onSubmitted !== undefined;
  const method = isSpawned ? "spawn" : "call";
  const hasErrorSpace = runner.replay.childCalls < CHILDREN_WITH_LARGE_ERRORS;
  let type: ChildType;
  let options: ChildOptions | undefined;
  const start = async (step: Step, call: Call): Promise<void> => {
    const { heldKey, typeContext } = runner.parts;
    if (heldKey !== undefined && options?.key === heldKey && type.typeContext.type === typeContext.type)
      warnChildNeedsSlot(typeContext, name);
    call.notBefore = options?.runAt?.getTime() ?? step.startedAt + (options?.delayMs ?? 0);
    // The children of a fan-out take the queue, which spreads them over the workers.
    const startsLocally = (): boolean => runner.pending.isOnly(call.promise) && runner.mayStay;
    const starting = startChild(runner.parts, step, {
      type,
      input,
      options: options ?? {},
      isSpawned,
      hasErrorSpace,
      startsLocally,
    });
    runner.trackSubmission(starting);
    // A cached run retains its open calls, and their inputs do not count toward its size.
    input = undefined;
    try {
      const { step: started, ending, refusal } = await starting;
      if (refusal !== undefined) runner.onError(refusal);
      else if (ending === null) runner.wait(started, call);
      else runner.finish(started, call, ending);
      onSubmitted?.(started.child);
    } catch (error) {
      if (!isRefusal(error)) throw error;
      // An earlier run has a handle to a restored child, and its result is queued before this one.
      onSubmitted?.(step.child);
      runner.results.fail(step, call, error);
    }
  };
  const actions: Actions = {
    check: () => {
      type = childTypeOf(given);
      rejectUnique(`task.${method}`, unchecked, "for a child");
      options = checkOptions(`task.${method}`, knownOptions(unchecked, CHILD), STARTED_CHILD);
    },
    checkNew: () => {
      if (isContext(unchecked)) return;
      const checked = checkOptions(`task.${method}`, unchecked, CHILD);
      withDelay(`task.${method}`, checked, runner.parts.typeContext.store.clock.wallClock());
    },
    decode: (stored, _, onLostRead) =>
      type.typeContext.codec.read(stored, `the result of the call ${JSON.stringify(name)}`, undefined, onLostRead),
    take: () => (input = type.typeContext.codec.takeInput(input, "task.call")),
    isSpawn: method === "spawn",
    start,
    onStored: ({ child }) => {
      input = undefined;
      onSubmitted?.(child);
    },
  };
  const promise = runner.call("call", name, actions, method);
  if (onSubmitted !== undefined) promise.whenSettled(() => onSubmitted(undefined));
  return promise;
}

export function spawnChild(runner: ChildRunner, given: ChildArguments): Promise<unknown> {
  const submitted = Promise.withResolvers<TaskReference | undefined>();
  const result = callChild(runner, given, submitted.resolve);
  const actions: Actions = {
    check: () => undefined,
    start: async (step, call) => {
      try {
        if ((await submitted.promise) === undefined) await result;
      } catch (error) {
        return runner.results.fail(step, call, error);
      }
      await runner.scheduler.admit(() => runner.finish(step, call, { fields: { state: "done" }, consumed: [] }));
    },
    // The ID is not stored with this step, because `retry()` can replace the child.
    decode: async () => handleOf(runner, given, (await submitted.promise) ?? ((await result) as never), result),
  };
  return runner.call("step", given.name, actions, "spawn");
}

function handleOf(
  runner: ChildRunner,
  { name, type }: ChildArguments,
  child: TaskReference,
  result: Promise<unknown>,
): ChildHandle<unknown> {
  const given = childTypeOf(type).typeContext;
  const typeContext: TaskTypeContext = given.type === child.type ? given : given.otherType(child.type);
  const stepOf = (
    method: string,
    act: (step: RunningStep) => Promise<unknown>,
    hooks?: Pick<Actions, "take" | "checkNew">,
  ): Promise<void> => {
    const run = async (step: RunningStep): Promise<void> => {
      try {
        await act(step);
      } catch (error) {
        // The handler must not take an unknown outcome for a failure. The next run repeats the step with the same key.
        if (!isRefusal(error) && !hasCode(error, "TASK_FINISHED", "TASK_UNKNOWN") && !runner.isClosed)
          runner.onError(error);
        throw error;
      }
    };
    const cancels = method === "cancel" ? child.id : undefined;
    const start: Actions["start"] = (step, call) =>
      runAttempts(runner, { ...step, cancels }, call, { run, attempts: 1, isInternal: true });
    return runner.call("step", name, { check: () => undefined, start, ...hooks }, method) as Promise<void>;
  };
  return {
    ...child,
    result: () => result,
    send: (message, value) => {
      const encode = (): ByteString => encodeMessageValue(typeContext, value, "task.send", "value");
      let encoded: ByteString | undefined;
      const take = (): void => {
        try {
          encoded = encode();
        } catch {
          // The step encodes the value again, and fails with this error.
        }
      };
      const checkNew = (): void => {
        if (encoded === "null") throw nullMessage("child.send");
      };
      const act = ({ key, signal }: RunningStep): Promise<unknown> => {
        const given = { name: message, value, encoded: encoded ?? encode(), options: { id: key, signal } };
        return sendMessage(typeContext, child.id, given, (_, run) => run());
      };
      return stepOf("send", act, { take, checkNew });
    },
    cancel: () =>
      stepOf("cancel", async ({ signal }) => {
        using ctx = clusterContext(typeContext.store, { signal });
        await cancelChildren(typeContext, [child], ctx);
      }),
  };
}
