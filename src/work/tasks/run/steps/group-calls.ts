/** Implements `task.group`. `add` and `cancel` are steps, and `settled` is a call, which `group-settling.ts` ends. */

import type { CallOptions } from "../../../../client/connection/store.ts";
import { OperationContext } from "../../../../client/context/operation-context.ts";
import { putOp } from "../../../../client/kv/requests.ts";
import { isRefusal } from "../../../../client/session/errors.ts";
import type { QuorateError } from "../../../../errors.ts";
import { badValue, checkOptions, invalidArgument } from "../../../../shared/arguments/check.ts";
import * as is from "../../../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../../../shared/wire/byte-string.ts";
import { refusal } from "../../format/advice.ts";
import { type AddCursor, CANCELLED_GROUP, cursorPathOf, groupsIn } from "../../format/steps/added-items.ts";
import { PATHS, type Step, stepName } from "../../format/steps/step-format.ts";
import { type Group, groupIdOf, groupNameOf, idOfMember, memberAt } from "../../format/task/group-format.ts";
import { encodeJson } from "../../format/task/record.ts";
import { type GroupResult, readResults } from "../../store/steps/group-results.ts";
import { readHead, stopRequest } from "../../store/steps/groups.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import { COMPLETE } from "../log/completions.ts";
import type { Call } from "../run-parts.ts";
import { stepOptionsOf } from "../step-policy.ts";
import type { RunningStep, TaskGroup, TaskStepOptions } from "../workflow-context.ts";
import { AddPacer } from "./add-pacer.ts";
import { type ChildType, childTypeOf } from "./children.ts";
import { deleteItems, readCursor, storeItems, submitItems } from "./group-add.ts";
import { packItems } from "./group-items.ts";
import { GroupSettling } from "./group-settling.ts";
import type { StepFunction } from "./step-functions.ts";
import { checkNewStep, checkStep, runAttempts } from "./step-retries.ts";
import type { StepRunner } from "./step-runner.ts";

/** The status of a task counts each of its groups. */
const MAX_GROUPS = 100;
const MAX_NAME_BYTES = 64;

interface NamedGroup {
  readonly name: string;
  readonly type: ChildType;
}

export class GroupCalls {
  readonly #runner: StepRunner;
  /** The calls of `add` that have no result yet, with the names of their groups. */
  readonly #adding = new Map<StepPromise<unknown>, string>();
  /** One list is stored at a time, which bounds the task's keys and leaves each head a single writer. */
  #lastSubmission: Promise<unknown> = Promise.resolve();
  /** By name. It includes those whose marker is being written. */
  readonly #groups: Map<string, Group>;
  /** By the ID of the group: its latest submission of items. */
  readonly #submitting = new Map<string, Promise<unknown>>();
  /** The IDs of the groups that are cancelled, or about to be. */
  readonly #cancelled = new Set<string>();
  readonly #pacer: AddPacer;
  readonly #settling: GroupSettling;

  constructor(runner: StepRunner) {
    this.#runner = runner;
    const { data } = runner.parts.log;
    this.#groups = new Map(groupsIn(data.keys()).map((group) => [groupNameOf(group.id), group]));
    for (const { type, id } of this.#groups.values()) {
      if (data.get(PATHS.children(type, id)) === CANCELLED_GROUP) this.#cancelled.add(id);
    }
    this.#pacer = new AddPacer(runner, () => this.#groups.values());
    this.#settling = new GroupSettling(runner);
  }

  group(name: string, type: unknown): TaskGroup<unknown> {
    if (byteStringOfText(stepName(name, "task.group", "name")).length > MAX_NAME_BYTES)
      throw badValue(name, "task.group", "name", `give a string of 1 to ${MAX_NAME_BYTES} bytes`);
    const named = { name, type: childTypeOf(type, "task.group") };
    return {
      add: (step, read, options) => this.#add(named, step, read, options),
      settled: () => this.#settled(named),
      results: (options) => this.#results(named, options),
      cancel: () => this.#cancel(named),
    } as TaskGroup<unknown>;
  }

  #add(named: NamedGroup, name: string, read: StepFunction["run"], given?: TaskStepOptions): Promise<unknown> {
    const runner = this.#runner;
    let options: TaskStepOptions;
    const actions = {
      caller: "group.add",
      group: named.name,
      resetsAttempts: given?.resetsAttempts,
      check: () => (options = checkStep("group.add", read, given)),
      onMatch: (_: unknown, found: Step | undefined) => this.#checkSameGroup(named, name, found),
      checkNew: () => checkNewStep("group.add", read, given),
      start: (step: Step, call: Call) => this.#startAdd(named, step, call, read, options),
    };
    const promise = runner.call("step", name, actions, "add");
    this.#adding.set(promise, named.name);
    promise.whenSettled(() => this.#adding.delete(promise));
    return promise;
  }

  /** Fails the task if a deploy has changed the type of a group, or moved a legacy `add` to another, whose counts would lack its members. */
  #checkSameGroup({ name, type }: NamedGroup, add: string, found: Step | undefined): void {
    const { parts, host } = this.#runner;
    if (found === undefined || !parts.log.data.has(cursorPathOf(found))) return;
    // A cancelled task only needs its cleanups.
    if (this.#groups.get(name)?.type === type.typeContext.type || host.runState.stage === "replaying") return;
    const group = `${JSON.stringify(name)} of the type ${JSON.stringify(type.typeContext.type)}`;
    this.#runner.onError(
      invalidArgument(
        `group.add(${JSON.stringify(add)}): an earlier run has added its members to another group than ${group}; restore the group's name and type, and retry the task`,
      ),
    );
  }

  async #startAdd(
    named: NamedGroup,
    started: Step,
    call: Call,
    read: StepFunction["run"],
    options: TaskStepOptions,
  ): Promise<void> {
    const runner = this.#runner;
    const { log, delivery, policy, typeContext } = runner.parts;
    const group = await this.#open(named);
    const isCancelled = (): boolean => this.#cancelled.has(group.id);
    const submit = async (step: Step, storing: () => Promise<AddCursor | null> | AddCursor): Promise<void> => {
      const submission = this.#lastSubmission.then(async () => {
        const cursor = runner.mayStart ? await storing() : null;
        if (cursor === null) return null;
        const target = { type: named.type, group: group.id, pacer: this.#pacer, isCancelled };
        const submitting = submitItems(runner, step, cursor, target);
        this.#submitting.set(group.id, submitting);
        return { ...cursor, submitted: await submitting };
      });
      this.#lastSubmission = submission.catch(() => undefined);
      const cursor = await submission;
      const isComplete = cursor !== null && cursor.submitted === cursor.count;
      if (!isComplete && !isCancelled()) return;
      await runner.scheduler.admit(() => {
        if (runner.isClosed) return;
        if (cursor !== null) deleteItems(log, step, cursor);
        if (!isComplete) return runner.results.failFinally(step, call, addRefused(named.name));
        const value = typeContext.codec.encodeBuiltIn(cursor.count);
        runner.finish(step, call, { fields: { state: "done", value, effects: cursor.effects }, consumed: [] });
      });
    };
    const stored = readCursor(log, started);
    if (stored !== undefined) {
      runner.host.effectList.restore(stored.effects ?? []);
      return await submit({ ...started, dueAt: undefined, error: undefined }, () => stored);
    }
    if (isCancelled()) return await submit(started, async () => null);
    let items: unknown;
    const run = async (context: RunningStep): Promise<void> => {
      items = await read(Object.assign(context, { [COMPLETE]: refuseCompletion }));
    };
    const onReturned = async (step: Step, effects: Step["effects"]): Promise<void> => {
      const member = { memberId: idOfMember(memberAt(group.id, 0)), inherited: delivery.value.labels };
      const packing = packItems(
        `group.add(${JSON.stringify(step.name.slice("add: ".length))})`,
        items,
        named.type,
        member,
      );
      items = undefined;
      try {
        await packing;
      } catch (error) {
        if (!isRefusal(error)) throw error;
        runner.host.effectList.remove(runner.host.effectList.all.filter((each) => effects?.includes(each)));
        return await runner.scheduler.admit(() => runner.results.fail(step, call, error));
      }
      await submit(step, async () => (isCancelled() ? null : await storeItems(log, step, await packing, effects)));
    };
    await runAttempts(runner, started, call, { ...stepOptionsOf(policy, options), run, onReturned });
  }

  #settled(named: NamedGroup): Promise<unknown> {
    const runner = this.#runner;
    const checkNew = (): void => {
      if (this.#cancelled.has(this.#groups.get(named.name)?.id ?? "")) return;
      if (![...this.#adding].some(([promise, name]) => name === named.name && !promise.hasLost)) return;
      throw invalidArgument(
        `group.settled: an add to the group ${JSON.stringify(named.name)} has not finished, so its members would be missed; await each add first`,
      );
    };
    const start = async (step: Step, call: Call): Promise<void> =>
      await this.#settling.wait(await this.#open(named), step, call);
    const actions = { caller: "group.settled", check: () => undefined, checkNew, start, delaysWaits: true };
    return runner.call("call", `settled: ${named.name}`, actions);
  }

  async *#results(named: NamedGroup, options?: CallOptions): AsyncGenerator<GroupResult<unknown>, void, undefined> {
    const { functions, parts } = this.#runner;
    const checked = checkOptions("group.results", options, is.CALL);
    if (!functions.mayBeCaller) {
      throw invalidArgument(
        `group.results: a replay could read other results from the group ${JSON.stringify(named.name)}; read them inside task.step(), and return what you need of them`,
      );
    }
    using ctx = new OperationContext(parts.typeContext.store.clock, { signal: parts.delivery.signal, ...checked });
    yield* readResults(named.type.typeContext, this.#groupOf(named).id, ctx);
  }

  #cancel(named: NamedGroup): Promise<unknown> {
    const runner = this.#runner;
    const start = async (step: Step, call: Call): Promise<void> => {
      const group = await this.#open(named);
      const run = (): Promise<void> => {
        const stopping = this.#stop(group, named.type);
        runner.trackSubmission(stopping);
        // The handler must not take an unknown outcome for a failure. The next run repeats the step.
        stopping.catch((error: unknown) => runner.isClosed || runner.onError(error));
        return stopping;
      };
      await runAttempts(runner, step, call, { run, attempts: 1, isInternal: true });
    };
    return runner.call("step", named.name, { caller: "group.cancel", check: () => undefined, start }, "cancel group");
  }

  /** Writes the marker, the head and the stop at once, after the last batch of members. */
  async #stop(group: Group, { typeContext }: ChildType): Promise<void> {
    const { log, delivery } = this.#runner.parts;
    this.#cancelled.add(group.id);
    await Promise.allSettled([this.#submitting.get(group.id)]);
    const head = await readHead(typeContext, group.id, { signal: delivery.signal });
    const marker = new Map([[PATHS.children(group.type, group.id), CANCELLED_GROUP]]);
    const key = typeContext.keys.groupHead(group.id);
    await delivery.write([
      ...log.operationsOf(marker),
      ...(head === undefined ? [] : [putOp(key, encodeJson({ ...head, isCancelled: true }))]),
      { type: "txn", request: stopRequest(group) },
    ]);
    log.onWritten(marker);
  }

  /** @throws QuorateError `INVALID_ARGUMENT` */
  #groupOf({ name, type: { typeContext } }: NamedGroup): Group {
    const group = this.#groups.get(name) ?? { type: typeContext.type, id: groupIdOf(this.#runner.parts.log.run, name) };
    if (group.type === typeContext.type) return group;
    const types = `${JSON.stringify(group.type)}, not ${JSON.stringify(typeContext.type)}`;
    throw invalidArgument(
      `task.group(${JSON.stringify(name)}): its members have the type ${types}; use another name for each type`,
    );
  }

  /**
   * Returns the group of this name, once the task has its marker.
   * @throws QuorateError `INVALID_ARGUMENT`, which fails the task
   */
  async #open(named: NamedGroup): Promise<Group> {
    const { log } = this.#runner.parts;
    const [{ name }, group] = [named, this.#groupOf(named)];
    const subject = `task.group(${JSON.stringify(name)})`;
    if (!this.#groups.has(name) && this.#groups.size >= MAX_GROUPS)
      throw invalidArgument(`${subject}: a task has at most ${MAX_GROUPS} groups; run each job in a child task`);
    this.#groups.set(name, group);
    const marker = PATHS.children(group.type, group.id);
    if (!log.data.has(marker)) await log.put(new Map([[marker, ""]]));
    return group;
  }
}

function refuseCompletion(): never {
  throw invalidArgument("group.add: an SQL transaction cannot complete this step; return the items from its function");
}

function addRefused(group: string): QuorateError {
  return refusal(
    () => `group.add: the group ${JSON.stringify(group)} is cancelled; add further members to a new group`,
  );
}
