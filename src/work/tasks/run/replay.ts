/** Matches the calls of one run of a handler with the steps that earlier runs have stored. */

import type { ByteString } from "../../../shared/wire/kv.ts";
import { BranchMessages } from "../format/steps/branch-messages.ts";
import { generationAfter } from "../format/steps/generations.ts";
import { PATHS, type Step, type StepIdentity } from "../format/steps/step-format.ts";
import { isUnplaced } from "../format/steps/step-order.ts";
import type { StepKind } from "../format/task/record.ts";
import { stepsAfterSnooze } from "../legacy/old-steps.ts";
import { AddNumbers } from "./add-numbers.ts";
import type { StepPromise } from "./guesses/step-promise.ts";
import type { StepRunnerParts } from "./run-parts.ts";

/** A handler that reaches no stored step for this long is doing new work. */
const STALLED_MS = 10_000;

export class Replay {
  readonly #parts: StepRunnerParts;
  readonly #occurrences = new Map<string, number>();
  readonly #adds: AddNumbers;
  /** In the order of their starts. */
  readonly #uncalled: Map<ByteString, Step>;
  /** The stored results that the handler has not got, and the stored waits that it has not reached. */
  readonly #remaining: Set<Step>;
  /** The steps that have started and have no outcome. Those that `retry({ from })` has discarded are meant to run again. */
  readonly #interrupted: Set<Step>;
  /** The steps that an unchanged handler calls again, and that this one has not called yet. */
  readonly #expected: Set<Step>;
  /** The position of the last result that the handler has got. */
  lastResult = 0;
  /** How many children the handler has called or spawned, stored ones included. */
  childCalls = 0;
  /** How many calls the handler has made since. */
  #callsSince = 0;
  readonly #branchMessages: BranchMessages;
  /** What that has given for the last call. */
  #firstMessage: number | undefined;
  readonly #unknownCalls = new Map<StepPromise<unknown>, StepIdentity>();
  #hasMovedOn = false;
  #advancedAt: number;

  constructor(parts: StepRunnerParts) {
    const { loaded } = parts.log;
    this.#parts = parts;
    this.#branchMessages = new BranchMessages(parts.log.data);
    this.#adds = new AddNumbers(loaded);
    this.#uncalled = new Map(loaded.map((step) => [PATHS.step(step), step]));
    this.#remaining = new Set(loaded.filter(({ state }) => state !== "reset"));
    this.#interrupted = new Set(loaded.filter((step) => step.state === "reset" && step.startedIn === step.generation));
    const afterSnooze = stepsAfterSnooze(loaded);
    this.#expected = new Set(this.unreached.filter((step) => !step.isDetached && !afterSnooze.has(step)));
    this.#advancedAt = this.#now;
  }

  /** Identifies how far the handler has got. It is the same in every run. */
  get point(): string {
    return `${this.lastResult}.${this.#callsSince}`;
  }

  /** The first step that the handler must still call to follow its history. */
  get missing(): Step | undefined {
    // An output with a checksum may come from the function of a step.
    for (const step of this.#expected) if (step.checksum === undefined) return step;
    return undefined;
  }

  /** Whether an unchanged handler calls this step, and this one has not. */
  expects(step: Step): boolean {
    return this.#expected.has(step);
  }

  /** Whether an earlier run got further than this one has. */
  get isBehind(): boolean {
    return this.#remaining.size > 0;
  }

  /** The steps that an earlier run has started, with or without an outcome, and that this one has not called. */
  get unreached(): Step[] {
    return [...this.#uncalled.values()].filter((step) => this.#remaining.has(step) || this.#interrupted.has(step));
  }

  /** Records a call of a cancelled task that has no stored step, and so stays pending. */
  onUnknownCall(identity: StepIdentity, promise: StepPromise<unknown>): void {
    this.#unknownCalls.set(promise, identity);
  }

  /** The first such call that the handler awaits. */
  get unknownCall(): StepIdentity | undefined {
    for (const [{ isAwaited }, identity] of this.#unknownCalls) if (isAwaited) return identity;
    return undefined;
  }

  /** Whether the handler is repeating what an earlier run did. */
  get isActive(): boolean {
    return this.isBehind && !this.#hasMovedOn && this.#now - this.#advancedAt < STALLED_MS;
  }

  /** Whether an earlier run has left a wait, and this one has not got a new result yet. */
  get isResuming(): boolean {
    return !this.#hasMovedOn && this.#parts.log.loaded.some(({ state }) => state === "waiting");
  }

  /** Numbers a call, and returns its stored step. */
  match(
    kind: StepKind,
    name: string,
    given?: number,
    group?: string,
  ): { readonly identity: StepIdentity; readonly found: Step | undefined } {
    const add = group === undefined ? undefined : this.#adds.next(name, group);
    const occurrence = add?.occurrence ?? this.#takeOccurrence(kind, name, given);
    const identity = { run: this.#parts.log.run, kind, name, occurrence, ...(add && { group: add.group }) };
    const path = PATHS.step(identity);
    const found = this.#uncalled.get(path);
    this.#uncalled.delete(path);
    this.#callsSince += 1;
    if (kind === "call") this.childCalls += 1;
    this.#firstMessage = this.#branchMessages.onCall(identity);
    if (found !== undefined) this.#expected.delete(found);
    if (found !== undefined && found.finished === undefined) this.#remaining.delete(found);
    return { identity, found };
  }

  #takeOccurrence(kind: StepKind, name: string, given: number | undefined): number {
    const { run } = this.#parts.log;
    let occurrence = given ?? (this.#occurrences.get(`${kind} ${name}`) ?? 0) + 1;
    while (this.#adds.isReserved({ run, kind, name, occurrence })) occurrence += 1;
    this.#occurrences.set(`${kind} ${name}`, occurrence);
    return occurrence;
  }

  /** Returns what a step that starts now takes from the history, and from its own record without an outcome. */
  originOf(kind: StepKind, found: Step | undefined): Partial<Step> {
    const { failedAt, firstStarted, keepsPosition } = found ?? {};
    const firstMessage = this.#firstMessage ?? found?.firstMessage;
    const after = this.lastResult;
    // A discarded step's record keeps its old position, so a second rewind cannot tell from it whether to renew the key.
    const isNew = found === undefined || isUnplaced(found);
    const renewed = isNew && kind === "step" ? generationAfter(this.#parts.log.data, after, found) : undefined;
    const generation = renewed ?? found?.generation;
    const due = found?.keepsDueAt
      ? { dueAt: found.dueAt, afterMessage: found.afterMessage }
      : { firstStartedAt: found?.firstStartedAt };
    return { generation, startedIn: generation, after, failedAt, firstStarted, keepsPosition, firstMessage, ...due };
  }

  /** Leaves out steps that the handler does not call. */
  ignore(isIgnored: (step: Step) => boolean): void {
    for (const steps of [this.#remaining, this.#interrupted, this.#expected]) {
      for (const step of steps) if (isIgnored(step)) steps.delete(step);
    }
  }

  /** Called just before the handler gets a result. */
  onResult(step: Step): void {
    this.#branchMessages.onResult(step);
    [this.lastResult, this.#callsSince] = [step.finished ?? 0, 0];
    if (this.#remaining.delete(step)) this.#advancedAt = this.#now;
    else this.moveOn();
  }

  /** Called when the handler gets a new result, is suspended or returns. */
  moveOn(): void {
    if (this.#parts.dryRun === undefined) this.#hasMovedOn = true;
  }

  /** Returns a stored step after this position that the handler has not called. A detached one counts if that result led to it. */
  skippedAfter(position: number): Step | undefined {
    const isCertain = ({ checksum }: Step): boolean => checksum === undefined;
    return (
      [...this.#expected].find((step) => !step.isLateStart && isCertain(step) && step.started > position) ??
      [...this.#uncalled.values()].find((step) => step.after === position && isCertain(step))
    );
  }

  /** Returns a step that the result at this position had led to before a retry discarded it, and that the handler has not called. */
  discardedAfter(position: number): Step | undefined {
    return [...this.#uncalled.values()].find((step) => step.discardedAfter === position && step.checksum === undefined);
  }

  get #now(): number {
    return this.#parts.typeContext.store.clock.now();
  }
}
