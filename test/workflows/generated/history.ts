/**
 * What one program did, as its handlers and its client saw it. The rules read nothing else.
 *
 * A scope is one history of steps: a round of the top-level task, such as `r0`, or a child, such as `r0/4~1` for the
 * first child of that call. A position is a scope, a label and the iterations of the loops around it: `r0/7.1`.
 * Times count events.
 */
import {
  type ErrorKind,
  type Instruction,
  instructionsIn,
  type StepWork,
} from "../../../src/simulator/cluster/steps/script.ts";
import { ownName, type Program } from "./program.ts";
import { cleanupAt } from "./refunds.ts";

/** One run of a handler, from the top. */
export interface Run {
  readonly time: number;
  readonly scope: string;
  readonly taskId: string;
  /** Whether its worker is of 0.10. */
  readonly isByOldRelease?: boolean;
  end?: { readonly time: number; readonly by: "return" | "continue" | "throw"; readonly detail: string };
}

export interface Event {
  readonly time: number;
  readonly run: Run;
  readonly at: string;
}

/** One call of a step's function. */
export interface Execution extends Event {
  /** The position and a count, such as `r0/7.1#2`. It is the step's result, and the value of its effect. */
  readonly id: string;
  readonly key: string;
  readonly attempt: number;
  readonly work: StepWork;
  readonly isSnooze?: boolean;
  end?: { readonly time: number; readonly isSuccess: boolean };
}

/** A result that a handler got. It is null for a timeout, a lost race, or a call without a value. */
export interface Result extends Event {
  readonly value: string | null;
  /** Set for a receive that has lost a race. */
  readonly hasLost?: boolean;
}

export interface Decision extends Event {
  readonly choice: string;
  /** The message of the error that it is about. */
  readonly error?: string;
  isRethrown?: boolean;
}

/** A catch's test of a step's error. */
export interface ErrorTest extends Event {
  readonly test: ErrorKind;
  readonly thrown: ErrorKind;
  /** The result for the original error. */
  readonly expected: boolean;
  /** Whether an earlier run has thrown the error. */
  readonly isReplayed: boolean;
  /** Absent if the test threw. */
  isMatch?: boolean;
}

/** The callback of a lock's `run()`. */
export interface Hold extends Event {
  end?: { readonly time: number; readonly isHeld: boolean; readonly wasSuspended: boolean };
}

export interface Effect extends Event {
  readonly key: string;
  readonly value: string;
  /** Absent if the handler added it. */
  readonly execution?: Execution;
}

export interface Message {
  readonly time: number;
  /** Also its value. */
  readonly id: string;
  readonly name: string;
  acceptedAt?: number;
  discardedAt?: number;
  /** The position that the reply or refusal of a request names. */
  answer?: string;
}

export interface Retry {
  readonly time: number;
  /** The execution that `from` selects. What its run had seen before `time` must be kept. */
  readonly from: { readonly run: Run; readonly time: number; readonly id?: string } | undefined;
  /** Whether it is the retry that the task's failure has recommended. */
  readonly isAdvised?: boolean;
  /** The rules treat a rewind like a `retry({ from })`. */
  readonly isRewind?: boolean;
  /** When a rewind was called. It takes effect between then and `time`. */
  readonly calledAt?: number;
  readonly keepsSteps?: boolean;
}

/** A task as a client reads it at the end. */
export interface FinalTask {
  readonly state: string;
  readonly result: unknown;
  readonly reason: string | undefined;
  /** The results of the stored steps of its last round. */
  readonly stored: readonly unknown[];
  readonly pendingMessages: readonly string[];
  readonly entries: readonly { readonly value: string; readonly step: string | undefined }[];
  readonly published: ReadonlyMap<string, string | undefined>;
}

export const ROOT_ID = "root";
/** The stream that the functions of steps append to. */
export const STEP_STREAM = "tokens";

export class History {
  readonly program: Program;
  readonly runs: Run[] = [];
  readonly calls: Event[] = [];
  readonly executions: Execution[] = [];
  readonly results: Result[] = [];
  /** Each time that a handler has reached the `await` of a call that it had made earlier. */
  readonly laterAwaits: Event[] = [];
  readonly decisions: Decision[] = [];
  /** The tests of an error that read what its copy cannot have: an unlisted class, or more if the task may be unmarked. */
  readonly lossyReads: (Event & { readonly isByOldRelease: boolean })[] = [];
  readonly errorTests: ErrorTest[] = [];
  readonly holds: Hold[] = [];
  readonly effects: Effect[] = [];
  readonly messages: Message[] = [];
  readonly retries: Retry[] = [];
  readonly refusedRetries: {
    readonly text: string;
    readonly isAdvised: boolean;
    readonly isPlain: boolean;
    readonly keepsSteps?: boolean;
  }[] = [];
  /** When each `cancel()` of the top-level task returned, and what it gave. */
  readonly cancellations: { readonly time: number; readonly result: boolean | "refused" }[] = [];
  /** When the top-level task was retried after its cleanup had failed. */
  readonly cleanupRetries: number[] = [];
  readonly faults: { readonly time: number; readonly kind: string }[] = [];
  /** Each failure of the top-level task. */
  readonly failures: { readonly time: number; readonly text: string }[] = [];
  readonly childFailures: { readonly text: string }[] = [];
  readonly warnings: { readonly time: number; readonly code: string; readonly text: string }[] = [];
  readonly tasks: Map<string, FinalTask> = new Map();
  readonly committed: Map<string, { readonly value: string; readonly version: number }> = new Map();
  /** One line for each event. */
  readonly trace: string[] = [];
  readonly #instructions: ReadonlyMap<number, Instruction>;

  constructor(program: Program) {
    this.program = program;
    this.#instructions = new Map(instructionsIn(program.script).map((each) => [each.label, each]));
  }

  /** Whether a worker of 0.10 begins it. */
  get mayBeUnmarked(): boolean {
    return this.program.deploys === "upgrade";
  }

  /** Whether a task has been postponed on a changed path. */
  get isPostponed(): boolean {
    return this.warnings.some(
      ({ code, text }) => /^QUORATE_(CHANGED_PATH|CLEANUP_BLOCKED)$/.test(code) && !text.includes("its schema"),
    );
  }

  /** Whether an unmarked task is postponed, because its handler has read what the copy of an error has lost. */
  get waitsForDeploy(): boolean {
    return this.mayBeUnmarked && this.lossyReads.length > 0 && this.isPostponed;
  }

  /** Adds a line to the trace, and returns its time. */
  note(line: string): number {
    return this.trace.push(line);
  }

  /** Returns undefined for a position with a suffix, such as the answer to a request. */
  instructionAt(at: string): Instruction | undefined {
    return this.#instructions.get(Number(/\/(\d+)[\d.]*$/.exec(at)?.[1]));
  }

  nameAt(at: string): string | undefined {
    const instruction = this.instructionAt(at);
    if (!instruction || !("name" in instruction)) return undefined;
    const { kind, name } = instruction;
    const isOwn = this.program.isExplicit && kind !== "append" && kind !== "publish";
    return isOwn ? ownName(cleanupAt(this.program.order, at).slice(at.lastIndexOf("/") + 1), name) : name;
  }

  /** Whether `inner` is inside the instruction at `outer`, in the same iterations. */
  contains(outer: string, inner: string): boolean {
    const [at = ""] = outer.split(":");
    const iterations = (position: string): string => position.replace(/^.*\/\d+/, "");
    const [around, part] = [this.instructionAt(at), this.instructionAt(inner)];
    return (
      !!around && !!part && instructionsIn([around]).includes(part) && iterations(inner).startsWith(iterations(at))
    );
  }

  ofKind<T extends Event>(events: readonly T[], ...kinds: Instruction["kind"][]): T[] {
    return events.filter(({ at }) => kinds.some((kind) => kind === this.instructionAt(at)?.kind));
  }

  execution(id: unknown): Execution | undefined {
    return this.executions.find((each) => each.id === id);
  }

  retriesBetween(start: number, end: number): Retry[] {
    return this.retries.filter(({ time }) => start < time && time < end);
  }

  /**
   * Whether a `retry({ from })` between an event and `end` may have discarded it. It must keep the results that the
   * handler had got before the selected step ended.
   */
  mayBeDiscarded({ at, run }: Event, end: number): boolean {
    return this.retriesBetween(run.time, end).some(({ from, time }) => {
      if (from?.run.scope !== run.scope) return false;
      // What an earlier retry has repeated since then has started after the selected step.
      if (this.mayBeDiscarded({ at, run: from.run, time: from.time }, time)) return true;
      return !this.results.some((each) => each.at === at && each.run === from.run && each.time < from.time);
    });
  }

  /** Whether a `retry({ from })` before `end` has selected this execution, or one whose result preceded its first call. */
  isDiscarded(execution: Execution, end: number): boolean {
    const calledAt = this.calls.find(({ at }) => at === execution.at)?.time ?? 0;
    return this.retriesBetween(execution.time, end).some(
      ({ from }) =>
        from?.run.scope === execution.run.scope &&
        (from.id === execution.id || this.results.some(({ value, time }) => value === from.id && time < calledAt)),
    );
  }

  /** Whether the function of a step ran for a call that the same run made after the event. */
  isFollowed({ run, time }: Event): boolean {
    const later = this.ofKind(this.calls, "step").filter((call) => call.run === run && call.time > time);
    return later.some(({ at }) => this.executions.some((each) => each.run === run && each.at === at));
  }

  /** Whether this run has completed its task or its round, and so must have committed its effects. */
  hasCommitted(run: Run): boolean {
    if (this.runs.findLast(({ scope }) => scope === run.scope) !== run) return false;
    const hasContinued = run.scope === "r0" && this.runs.some(({ scope }) => scope === "r1");
    return hasContinued || this.tasks.get(run.taskId)?.state === "done";
  }
}

/** Returns the position in the ID of an execution, or in the scope of a child. */
export function positionIn(id: string): string {
  return id.replace(/[#~]\d+$/, "");
}

/** Returns each event with the previous one that has the same key. */
export function successive<T>(events: readonly T[], keyOf: (event: T) => unknown): (readonly [T, T])[] {
  return [...Map.groupBy(events, keyOf).values()].flatMap((group) =>
    group.slice(1).map((later, index) => [group[index] as T, later] as const),
  );
}
