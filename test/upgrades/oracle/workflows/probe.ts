/** The `t` of a generated handler. It supplies the functions of steps, and records what a user would see of them. */
import type { RunningStep, RunningTask, TaskType } from "../../../../src/index.ts";
import type { Failing, Instruction, StepWork, TypeName } from "../../../../src/simulator/cluster/steps/script.ts";
import type { Errors } from "../../../workflows/generated/errors.ts";
import type { Journal, Run } from "./journal.ts";

export interface Input {
  /** Names the task in facts, because generated IDs differ between versions. */
  readonly scope: string;
  readonly round?: number;
  /** The label of the call that has submitted a child. */
  readonly child?: number;
  readonly type?: TypeName;
  /** Its workflow's unique key, or its key of a limit. */
  readonly exclusive?: string;
}

export interface Host {
  readonly journal: Journal;
  readonly errors: Errors;
  readonly instructions: ReadonlyMap<number, Instruction>;
  readonly types: Record<TypeName, TaskType<Input, string>>;
  refunds(): TaskType<string, void>;
  /** Whether the operator has begun a retry, and so has fixed the faults that last until then. */
  isRepaired: boolean;
  wallClock(): number;
  sleep(ms: number, signal?: AbortSignal): Promise<void>;
  onReached(at: string, instruction: Instruction, type: TypeName, id: string): void;
}

/** What the hosts of all workers have in common. */
export type Shared = Omit<Host, "types" | "refunds">;

type Work = (step: RunningStep) => Promise<string>;

type Group = ReturnType<RunningTask["group"]>;

export const RACED = "raced";
export const EFFECTS = "effects/";
const PAGES = [2, 1];

/** `local` is the label of an instruction, followed by the iterations of the loops around it, as in "7.1". */
export class Probe {
  readonly errors: Errors;
  readonly #host: Host;
  readonly #task: RunningTask;
  readonly #input: Input;
  readonly #run: Run;
  readonly #seen = new Set<string>();
  /** By name and iterations. */
  readonly #cleanups = new Map<string, Work>();
  #limit: Promise<void> | undefined;

  constructor(host: Host, input: Input, task: RunningTask, run: Run) {
    this.errors = host.errors;
    this.#host = host;
    this.#task = task;
    this.#input = input;
    this.#run = run;
  }

  position(local: string): string {
    return `${this.#input.scope}${this.#input.round ? "+" : ""}/${local}`;
  }

  call(local: string, name: string): string {
    this.#run.touch();
    const at = this.position(local);
    if (this.#host.journal.countVisit(at) === 1)
      this.#host.onReached(at, this.#instruction(local), this.#input.type ?? "flow", this.#task.id);
    return name;
  }

  work(local: string, work: StepWork): Work {
    const { kind, name } = this.#instruction(local) as Instruction & { name: string };
    const own = local.replace(/^\d+/, name);
    const shared = this.#cleanups.get(own) ?? this.#cleanups.get(name);
    if (kind === "step" && shared) return shared;
    const run: Work = (step) => this.#execute(own, work, step);
    if (kind === "onCancel") this.#cleanups.set(own, run);
    return run;
  }

  async #execute(local: string, work: StepWork, step: RunningStep): Promise<string> {
    const at = this.position(local);
    const execution = this.#host.journal.beginStep(this.#run, at, step.key);
    try {
      if (work.hasEffect) step.effect(EFFECTS + at, "step");
      await this.#host.sleep(work.ms ?? 0, work.heedsSignal ? step.signal : undefined);
      execution.outcome = "fails";
      const isSelected = work.onlyIn === undefined || local.endsWith(`.${work.onlyIn}`);
      if (isSelected && this.#isFailing(work.fails, execution.number))
        throw this.errors.create(work.error ?? "code", `injected <${at}>`);
      if (local === "refund") await this.#host.refunds().submit(at, { id: step.key, labels: this.#task.info().labels });
      execution.outcome = "succeeds";
      return at;
    } finally {
      this.#host.journal.endStep(this.#run, execution);
    }
  }

  child(local: string): [TaskType<Input, string>, Input] {
    const { label, type = "flow" } = this.#instruction(local) as Instruction & { type?: TypeName };
    return [
      this.#host.types[type],
      { scope: this.position(local), child: label, type, exclusive: this.#input.exclusive },
    ];
  }

  group(name: string, type: TaskType<Input, string>, input: Input): Promise<string> {
    const settle = async (): Promise<string> => {
      const group = this.#task.group(groupName(name, input.scope), type);
      await this.#addPages(group, input);
      const { done, failed, cancelled } = await group.settled();
      return `${done} done, ${failed} failed, ${cancelled} cancelled`;
    };
    const settled = settle();
    // The handler may await it later.
    settled.catch(() => {});
    return settled;
  }

  async #addPages(group: Group, input: Input): Promise<void> {
    for (const [page, length] of PAGES.entries()) {
      const item = (_: unknown, index: number) => ({ input: { ...input, scope: `${input.scope}#${page}${index}` } });
      await group.add(`page ${page}`, () => Array.from({ length }, item));
      this.#run.touch();
    }
  }

  /** This and the next two act on the group that a race waits for. They return the task's own promises, as races need. */
  add(_name: string, _type: unknown, input: Input): Promise<void> {
    return this.#addPages(this.#racedGroup(), input);
  }

  settled(): Promise<unknown> {
    return this.#racedGroup().settled();
  }

  stop(): Promise<unknown> {
    return this.#racedGroup().cancel();
  }

  #racedGroup(): Group {
    return this.#task.group(RACED, this.#host.types.child);
  }

  /** Returns one sleep for the whole run, so that it can begin before its race. */
  timeLimit(name: string, ms: number): Promise<void> {
    this.#host.journal.timeLimits.getOrInsert(this.#input.scope, this.#host.wallClock() + ms);
    return (this.#limit ??= this.#task.sleep(name, ms));
  }

  /** A step that first counts its runs in the task's checkpoint. */
  checkpoint(name: string, work: Work, options?: Parameters<RunningTask["step"]>[2]): Promise<string> {
    const run: Work = async (step) => {
      const found = this.#task.state as number | undefined;
      this.#host.journal.append(`checkpoints of ${this.#input.scope}`, String(found));
      await this.#task.checkpoint((found ?? 0) + 1);
      return await work(step);
    };
    return this.#task.step(name, run, options);
  }

  effect(local: string, attempt?: number): [key: string, value: string] {
    return [EFFECTS + this.position(local), `attempt ${attempt ?? "any"}`];
  }

  fail(local: string, fails: Failing): void {
    const at = this.position(local);
    if (this.#isFailing(fails, this.#host.journal.countVisit(at)))
      throw this.errors.create(fails === 1 ? "code" : "nonRetryable", `injected <${at}>`);
  }

  saw<T>(local: string, value: T): T {
    this.#run.touch();
    if (!String(value).includes("/")) this.#seen.add(`${local}: ${String(value)}`);
    return value;
  }

  decide(): void {}
  awaits(): void {}
  all(): void {}

  caught(local: string, error: Error & { code?: string }, test = (_error: Error): boolean => true): boolean {
    this.saw(local, `caught ${error.code ?? error.name}`);
    return test(error);
  }

  rethrow(_local: string, error: Error): Error {
    return error;
  }

  allSettled(local: string, _members: unknown, outcomes: readonly PromiseSettledResult<unknown>[]): void {
    this.saw(local, outcomes.map(({ status }) => status).join());
  }

  won(local: string, members: readonly string[], { winner }: { winner: string }): void {
    this.saw(local, `member ${winner}`);
    const names = members.map((member) => (this.#instruction(member) as { name: string }).name);
    if (names.includes("settled")) this.#host.journal.facts.set(`race of ${this.#input.scope}`, names[+winner]);
  }

  race(local: string, _members: unknown, value: unknown): void {
    this.saw(local, String(value).split("/").at(-1));
  }

  limited<T>(_concurrency: number, branch: T): T {
    return branch;
  }

  nextRound(): Input {
    return { ...this.#input, round: 1 };
  }

  /** Returns the messages, errors and winners that the handler has seen. */
  result(): string {
    return `[${[...this.#seen].sort().join("; ")}]`;
  }

  #isFailing(fails: Failing | undefined, count: number): boolean {
    return fails === "until retry" ? !this.#host.isRepaired : fails === "always" || count <= (fails ?? 0);
  }

  #instruction(local: string): Instruction {
    return this.#host.instructions.get(Number.parseInt(local, 10)) as Instruction;
  }
}

/** Each iteration has its own group. */
export function groupName(name: string, at: string): string {
  return `${name} ${at.split("/").at(-1)}`;
}
