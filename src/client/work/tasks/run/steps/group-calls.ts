/** Implements `task.group`. An `add` is a step, and `settled` is a call whose outcome `../../worker/services/group-waits.ts` reports. */
import { badValue, invalidArgument } from "../../../../../shared/arguments/check.ts";
import { byteStringOfText } from "../../../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../../../shared/wire/kv.ts";
import { prefixEnd, putOp, rangeRequest } from "../../../../kv/requests.ts";
import { isRefusal } from "../../../../session/errors.ts";
import { type AddCursor, cursorPathOf, groupsIn } from "../../format/steps/added-items.ts";
import { idempotencyKey, PATHS, type Step, stepName } from "../../format/steps/step-format.ts";
import {
  type Group,
  type GroupWait,
  groupIdOf,
  groupNameOf,
  idOfMember,
  memberAt,
} from "../../format/task/group-format.ts";
import { encodeJson } from "../../format/task/record.ts";
import type { StepPromise } from "../guesses/step-promise.ts";
import { COMPLETE } from "../log/completions.ts";
import type { Call } from "../run-parts.ts";
import { stepOptionsOf } from "../step-policy.ts";
import type { RunningStep, TaskGroup, TaskStepOptions } from "../workflow-context.ts";
import { type ChildType, childTypeOf } from "./children.ts";
import { deleteItems, readCursor, storeItems, submitItems } from "./group-add.ts";
import { packItems } from "./group-items.ts";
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
  /** By the ID of the group: the keys of the waits that earlier runs have written, and that have no report yet. */
  readonly #storedWaits = new Map<string, Promise<ReadonlySet<ByteString>>>();

  constructor(runner: StepRunner) {
    this.#runner = runner;
    this.#groups = new Map(groupsIn(runner.parts.log.data.keys()).map((group) => [groupNameOf(group.id), group]));
  }

  group(name: string, type: unknown): TaskGroup<unknown> {
    if (byteStringOfText(stepName(name, "task.group", "name")).length > MAX_NAME_BYTES)
      throw badValue(name, "task.group", "name", `give a string of 1 to ${MAX_NAME_BYTES} bytes`);
    const named = { name, type: childTypeOf(type, "task.group") };
    return {
      add: (step, read, options) => this.#add(named, step, read, options),
      settled: () => this.#settled(named),
    } as TaskGroup<unknown>;
  }

  #add(named: NamedGroup, name: string, read: StepFunction["run"], given?: TaskStepOptions): Promise<unknown> {
    const runner = this.#runner;
    let options: TaskStepOptions;
    const actions = {
      caller: "group.add",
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

  /** Fails the task if a deploy has moved a stored `add` to another group, whose counts would lack its members. */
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
    const submit = async (step: Step, storing: () => Promise<AddCursor> | AddCursor): Promise<void> => {
      const submission = this.#lastSubmission.then(async () => {
        const cursor = runner.mayStart ? await storing() : null;
        return (
          cursor !== null && (await submitItems(runner, step, cursor, { type: named.type, group: group.id })) && cursor
        );
      });
      this.#lastSubmission = submission.catch(() => undefined);
      const cursor = await submission;
      if (cursor === false) return;
      const value = typeContext.codec.encodeBuiltIn(cursor.count);
      const fields = { state: "done", value, effects: cursor.effects } as const;
      await runner.scheduler.admit(() => {
        if (runner.isClosed) return;
        deleteItems(log, step, cursor);
        runner.finish(step, call, { fields, consumed: [] });
      });
    };
    const stored = readCursor(log, started);
    if (stored !== undefined) {
      runner.host.effectList.restore(stored.effects ?? []);
      return await submit({ ...started, dueAt: undefined, error: undefined }, () => stored);
    }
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
      await submit(step, async () => await storeItems(log, step, await packing, effects));
    };
    await runAttempts(runner, started, call, { ...stepOptionsOf(policy, options), run, onReturned });
  }

  #settled(named: NamedGroup): Promise<unknown> {
    const runner = this.#runner;
    const checkNew = (): void => {
      if (![...this.#adding].some(([promise, name]) => name === named.name && !promise.hasLost)) return;
      throw invalidArgument(
        `group.settled: an add to the group ${JSON.stringify(named.name)} has not finished, so its members would be missed; await each add first`,
      );
    };
    const start = async (started: Step, call: Call): Promise<void> => {
      const { log, delivery, typeContext } = runner.parts;
      const step: Step = { ...started, awaitsGroup: true };
      const key = idempotencyKey(step);
      if (!log.mailboxPaths.has(PATHS.outcome(key))) {
        const group = await this.#open(named);
        const waitKey = typeContext.keys.groupWait(group.id, key);
        // A wait is dropped if the group settles while the task has failed.
        if (started.awaitsGroup && (await this.#storedWaitsOf(group)).has(waitKey)) return runner.wait(step, call);
        if (!runner.mayStart) return;
        const wait: GroupWait = { group, id: delivery.value.id, path: PATHS.step(step), key };
        const put = putOp(waitKey, encodeJson(wait));
        const writing = log.writeWith(step, (operations) => delivery.write([...operations, put]).then(() => true));
        runner.trackSubmission(writing);
        await writing;
      }
      runner.wait(step, call);
    };
    const actions = { caller: "group.settled", check: () => undefined, checkNew, start };
    return runner.call("call", `settled: ${named.name}`, actions);
  }

  /** Takes one request, because each call that has lost a race leaves a wait. */
  #storedWaitsOf({ id }: Group): Promise<ReadonlySet<ByteString>> {
    const { delivery, typeContext } = this.#runner.parts;
    const prefix = typeContext.keys.waitsFor(id);
    const request = rangeRequest(prefix, { rangeEnd: prefixEnd(prefix), keysOnly: true });
    const waits =
      this.#storedWaits.get(id) ?? delivery.claim.read(request).then((kvs) => new Set(kvs.map(({ key }) => key)));
    this.#storedWaits.set(id, waits);
    return waits;
  }

  /**
   * Returns the group of this name, once the task has its marker.
   * @throws QuorateError `INVALID_ARGUMENT`, which fails the task
   */
  async #open({ name, type: { typeContext } }: NamedGroup): Promise<Group> {
    const { log } = this.#runner.parts;
    const subject = `task.group(${JSON.stringify(name)})`;
    const group = this.#groups.get(name) ?? { type: typeContext.type, id: groupIdOf(log.run, name) };
    if (group.type !== typeContext.type) {
      const types = `${JSON.stringify(group.type)}, not ${JSON.stringify(typeContext.type)}`;
      throw invalidArgument(`${subject}: its members have the type ${types}; use another name for each type`);
    }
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
