/** The `t` of a generated handler. It records one run in the history, and supplies the functions of its steps. */
import { snooze } from "../../../src/client/context/snooze.ts";
import type { Mutex, RunningStep, RunningTask } from "../../../src/index.ts";
import type { Failing, StepWork } from "../../../src/simulator/cluster/steps/script.ts";
import { type Errors, executionIn, LOSSY_TESTS } from "./errors.ts";
import {
  type ErrorTest,
  type Event,
  type Execution,
  type History,
  type Hold,
  positionIn,
  type Run,
  STEP_STREAM,
} from "./history.ts";
import { pool, queue } from "./limiters.ts";
import { pairedAt, withLabel } from "./refunds.ts";
import { STEP_TIMEOUT_MS } from "./source.ts";

export interface Input {
  readonly round?: number;
  /** The label and the position of the call that has submitted a child. */
  readonly child?: number;
  readonly site?: string;
  readonly fee?: unknown;
}

/** The worker that runs a handler. */
export interface Host {
  /** It is replaced with a scratch history when the worker is killed, because its JavaScript keeps running. */
  history: History;
  readonly errors: Errors;
  readonly type: { readonly name: string };
  readonly isOldRelease?: boolean;
  /** How many workers have preceded it. */
  readonly number: number;
  readonly listsEveryClass: boolean;
  lock(name: string): Mutex;
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  onFirstCall(at: string): void;
}

/** For each member of a combinator: its position, or null if it is an async function. */
type Members = readonly (string | null)[];

type Work = (step: RunningStep) => Promise<string> | undefined;

interface Refund {
  readonly run: Work;
  cleanup?: Work;
  step?: Work;
}

const SNOOZE_MS = 150;

export class Probe {
  readonly errors: Errors;
  readonly #host: Host;
  readonly #task: RunningTask;
  readonly #run: Run;
  readonly #limiters = { queue: queue(1), pool: pool() };
  readonly #refunds = new Map<string, Refund>();

  constructor(host: Host, input: Input, task: RunningTask) {
    const { history } = host;
    this.errors = host.errors;
    this.#host = host;
    this.#task = task;
    const siblings = history.runs.filter(({ scope }) => positionIn(scope) === input.site).map(({ taskId }) => taskId);
    const number = [...new Set([...siblings, task.id])].indexOf(task.id) + 1;
    const scope = input.site === undefined ? `r${input.round}` : `${input.site}~${number}`;
    const time = history.note(`${scope} RUNS, attempt ${task.attempt}`);
    this.#run = { scope, taskId: task.id, time, isByOldRelease: host.isOldRelease === true };
    history.runs.push(this.#run);
    if (history.program.schema) this.decide("input", `fee ${String(input.fee)}`);
  }

  position(local: string): string {
    return `${this.#run.scope}/${local}`;
  }

  call(local: string, name: string): string {
    const { calls } = this.#history;
    const call = this.#event(local, "is called");
    if (!calls.some(({ at }) => at === call.at)) this.#host.onFirstCall(call.at);
    calls.push(call);
    return this.#history.nameAt(call.at) ?? name;
  }

  awaits(local: string): void {
    this.#history.laterAwaits.push(this.#event(local, "is awaited"));
  }

  saw(local: string | null | undefined, value: string | null = null, hasLost = false): string | null {
    if (local) this.#history.results.push({ ...this.#event(local, `gives ${value}`), value, hasLost });
    return value;
  }

  decide(local: string, choice: string, error?: string): void {
    if (this.#run.end) return;
    const event = this.#event(local, `decides: ${choice}${error === undefined ? "" : `, for ${error}`}`);
    this.#history.decisions.push({ ...event, choice, ...(error !== undefined && { error }) });
  }

  caught(local: string, error: Error, test = (_error: Error): boolean => true): boolean {
    const instruction = this.#history.instructionAt(this.position(local));
    const isLossy = instruction && "test" in instruction && LOSSY_TESTS.includes(instruction.test);
    const origin = this.#history.execution(executionIn(error.message));
    const { isOldRelease = false, listsEveryClass } = this.#host;
    const isReplayed = origin !== undefined && origin.run !== this.#run;
    const isUnlisted = isLossy && instruction.test === "unlisted" && origin?.work.error === "unlisted";
    // Release 0.10 lacks the class even in the run that throws.
    const lacksClass = isUnlisted && !listsEveryClass && (isReplayed || isOldRelease);
    if (this.#history.mayBeUnmarked ? isLossy && isReplayed : lacksClass)
      this.#history.lossyReads.push({
        ...this.#event(local, "tests a copy"),
        isByOldRelease: isOldRelease,
      });
    const record = origin && this.#recordTest(local, origin, test);
    const isMatch = test(error);
    if (record) record.isMatch = isMatch;
    this.decide(local, isMatch ? "match" : "no match", error.message);
    return isMatch;
  }

  /** The error of another scope is inside a child's `TASK_FAILED`. */
  #recordTest(local: string, { run, work }: Execution, test: (error: Error) => boolean): ErrorTest | undefined {
    const [at, thrown] = [this.position(local), work.error ?? "code"];
    const instruction = this.#history.instructionAt(at);
    if (run.scope !== this.#run.scope || !instruction || !("test" in instruction)) return undefined;
    const record = {
      at,
      run: this.#run,
      time: this.#history.trace.length,
      test: instruction.test,
      thrown,
      isReplayed: run !== this.#run,
      expected: test(this.errors.create(thrown, "")),
    };
    this.#history.errorTests.push(record);
    return record;
  }

  rethrow(local: string, error: Error): Error {
    for (const each of this.#history.decisions) {
      const isSame = each.at === this.position(local) && each.error === error.message;
      if (isSame && each.choice === this.#history.decisions.findLast(({ at }) => at === each.at)?.choice)
        each.isRethrown = true;
    }
    return error;
  }

  all(_local: string, members: Members, values: readonly string[]): void {
    for (const [index, member] of members.entries()) this.saw(member, values[index]);
  }

  allSettled(local: string, members: Members, outcomes: readonly PromiseSettledResult<string>[]): void {
    for (const [index, outcome] of outcomes.entries()) {
      if (outcome.status === "fulfilled") this.saw(members[index], outcome.value);
      this.decide(
        `${local}:${index}`,
        outcome.status,
        outcome.status === "rejected" ? outcome.reason.message : undefined,
      );
    }
  }

  won(local: string, members: Members, { winner, value }: { winner: string | number; value: string | null }): void {
    for (const [index, member] of members.entries()) {
      if (index === Number(winner)) this.saw(member, value);
      else if (this.#kindOf(member) === "receive") this.saw(member, null, true);
    }
    this.decide(local, `member ${winner}`);
  }

  /** `Promise.race` does not name its winner. A message is credited to the first receive with its name. */
  race(local: string, members: Members, value: string | number | null | undefined): void {
    if (typeof value !== "string") return this.decide(local, `value ${value}`);
    const message = this.#history.messages.find(({ id }) => id === value);
    const winner = members.findIndex((member) => {
      const at = this.position(member ?? "");
      return message
        ? this.#kindOf(member) === "receive" && this.#history.nameAt(at) === message.name
        : at === positionIn(value);
    });
    if (winner < 0) this.saw(local, value);
    else this.won(local, members, { winner, value });
  }

  limited(concurrency: number, branch: (item: number) => Promise<void>): (item: number) => Promise<void> {
    const limit = queue(concurrency);
    return (item) => limit(() => branch(item));
  }

  locked(local: string, body: () => Promise<void>): Promise<void> {
    const { signal } = this.#task;
    return this.#host.lock(this.#host.type.name).run(async (lock) => {
      const hold: Hold = this.#event(local, "holds the lock");
      const hasEnded = signal.aborted;
      this.#history.holds.push(hold);
      try {
        await body();
      } finally {
        const wasSuspended = !hasEnded && String(signal.reason).includes("is suspended");
        if (this.#history.holds.includes(hold))
          hold.end = { time: this.#event(local, "releases the lock").time, isHeld: lock.held, wasSuspended };
      }
    });
  }

  hasChangedStep(local: string): boolean {
    const isAdded = this.#history.program.change?.kind === "added";
    if (this.#host.number < 2) return (this.#host.number === 1) === isAdded;
    const name = this.#history.nameAt(this.position(local)) ?? "";
    return (isAdded && this.#task.patched(name)) || this.#task.hasStep(name);
  }

  child(local: string): [type: unknown, input: Input] {
    return [this.#host.type, { child: Number.parseInt(local, 10), site: this.position(local) }];
  }

  effect(local: string, attempt?: number): [key: string, value: string] {
    return this.#effect(local, attempt === undefined ? "" : `:attempt${attempt}`);
  }

  fail(local: string, fails: Failing): void {
    const call = this.#event(local, "is reached");
    const { calls } = this.#history;
    calls.push(call);
    if (!this.#isFailing(fails, calls.filter(({ at }) => at === call.at).length)) return;
    throw this.errors.create(fails === 1 ? "code" : "nonRetryable", `injected <${call.at}>`);
  }

  result(): string {
    this.end("return");
    return this.#run.scope;
  }

  nextRound(): Input {
    this.end("continue");
    return { round: 1 };
  }

  end(by: "return" | "continue" | "throw", detail = ""): void {
    if (!this.#history.runs.includes(this.#run)) return;
    this.#run.end ??= { by, detail, time: this.#history.note(`${this.#run.scope} ends: ${by} ${detail}`) };
  }

  /** A refund is one function for its cleanup and its step. It does the work of the place from which it is called. */
  work(local: string, work: StepWork): Work {
    const { order } = this.#history.program;
    const cleanup = pairedAt(order, local);
    const own = this.#work(local, work);
    if (order === undefined || withLabel(cleanup, order.refund) !== cleanup) return own;
    const refund: Refund = this.#refunds.get(cleanup) ?? {
      // Only a cleanup starts with a live signal after the task's was aborted.
      run: (step) => (this.#task.signal.aborted && !step.signal.aborted ? refund.cleanup : refund.step)?.(step),
    };
    refund[cleanup === local ? "cleanup" : "step"] = own;
    this.#refunds.set(cleanup, refund);
    return refund.run;
  }

  #work(local: string, work: StepWork): Work {
    return async (step) => {
      const { key, attempt } = step;
      const at = this.position(local);
      const count = this.#history.executions.filter((each) => each.at === at).length + 1;
      const event = this.#event(local, `EXECUTES #${count}, attempt ${attempt}, key ${key}`);
      const { snoozes = 0 } = work;
      const isSnooze = count <= snoozes;
      const execution: Execution = { ...event, id: `${at}#${count}`, key, attempt, work, isSnooze };
      this.#history.executions.push(execution);
      const isSelected = work.onlyIn === undefined || local.endsWith(`.${work.onlyIn}`);
      const isRepaired = this.#kindOf(local) === "onCancel" && this.#history.cleanupRetries.length > 0;
      const fails = isSelected && !isSnooze && !isRepaired && this.#isFailing(work.fails, count - snoozes);
      const job = (): Promise<void> => this.#perform(local, execution, step, fails);
      let isSuccess = false;
      try {
        await (work.limiter ? this.#limiters[work.limiter](job) : job());
        isSuccess = work.error !== "timeout" || step.signal.reason?.code !== "TIMEOUT";
        return execution.id;
      } finally {
        const time = this.#history.note(`${execution.id} ${isSuccess ? "succeeds" : "fails"}`);
        if (this.#history.executions.includes(execution)) execution.end = { time, isSuccess };
      }
    };
  }

  async #perform(local: string, execution: Execution, step: RunningStep, fails: boolean): Promise<void> {
    const { ms = 0, error = "code", hasEffect, appends, lateMs, heedsSignal, isImplicit, limiter } = execution.work;
    const effect = (suffix: string): void =>
      (isImplicit ? this.#task : step).effect(...this.#effect(local, suffix, execution));
    // Through a limiter, `task.append` can become a step of the handler, which no replay reaches.
    const append = (): Promise<void> => (isImplicit && !limiter ? this.#task : step).append(STEP_STREAM, execution.id);
    if (hasEffect) effect("");
    if (appends) await append();
    const durationMs = fails && error === "timeout" ? STEP_TIMEOUT_MS + 50 + ms : ms;
    if (durationMs > 0) await this.#host.sleep(durationMs, heedsSignal ? step.signal : undefined);
    if (execution.isSnooze) snooze(SNOOZE_MS);
    if (!fails) return;
    if (lateMs !== undefined) {
      const late = this.#host.sleep(lateMs);
      // The library may refuse either call.
      void Promise.allSettled([late.then(() => effect(":late")), late.then(append)]);
    }
    if (error !== "timeout") throw this.errors.create(error, `injected <${execution.id}>`);
  }

  #effect(local: string, suffix: string, execution?: Execution): [key: string, value: string] {
    const event = this.#event(local, `adds its effect${suffix}`);
    const [key, value] = [event.at + suffix, execution?.id ?? "handler"];
    this.#history.effects.push({ ...event, key, value, ...(execution && { execution }) });
    return [`${this.#host.type.name}/${key}`, value];
  }

  #isFailing(fails: Failing | undefined, count: number): boolean {
    return fails === "until retry" ? this.#history.retries.length === 0 : fails === "always" || count <= (fails ?? 0);
  }

  #kindOf(local: string | null): string | undefined {
    return this.#history.instructionAt(this.position(local ?? ""))?.kind;
  }

  #event(local: string, text: string): Event {
    const at = this.position(local);
    return { at, run: this.#run, time: this.#history.note(`${at} ${text}`) };
  }

  get #history(): History {
    return this.#host.history;
  }
}
