/** Records what a user sees of one run of a scenario, as named facts. */

export interface Observation {
  /** The operator's calls come first, in the order in which they began. */
  readonly facts: ReadonlyMap<string, string>;
  /** Circumstances of facts. They are not compared, but let the list of intended differences be narrow. */
  readonly notes: ReadonlyMap<string, string>;
  readonly costs: Readonly<Record<Cost, number>>;
}

export type Requests = "commits" | "reads of workers" | "reads of the operator";
export type Cost = Requests | "replays" | "peak of live runs";

export interface TaskName {
  readonly type: string;
  readonly id: string;
  /** Its name in facts. */
  readonly scope: string;
  /** The key that keeps its workflow from running beside others. */
  readonly exclusive?: string;
}

/** One call of a handler. */
export interface Run {
  readonly task: TaskName;
  runningSteps: number;
  activeAt: number;
  touch(): void;
  end(): void;
}

interface Execution {
  readonly task: TaskName;
  readonly at: string;
  readonly key: string;
  /** Among those at its position, from 1. */
  readonly number: number;
  outcome: "is aborted" | "fails" | "succeeds";
  hasEnded?: boolean;
}

/** The documented 200 ms, and the latencies around them. */
const SHORT_WAIT_MS = 220;

export class Journal {
  readonly facts = new Map<string, string>();
  readonly notes = new Map<string, string>();
  /** By the scope of a workflow: the Unix time at which its time limit is over. */
  readonly timeLimits = new Map<string, number>();
  /** The workflows that have an exclusive key, by scope, and the times of their first starts. */
  readonly starts = new Map<string, { readonly exclusive: string; readonly at: number }>();
  /** The scopes of tasks, by ID. */
  readonly scopes = new Map<string, string>();
  /** Entries of the clients' logs. */
  readonly warnings: string[] = [];
  #activeAt = 0;
  readonly #now: () => number;
  readonly #visits = new Map<string, number>();
  readonly #executions: Execution[] = [];
  readonly #live = new Set<Run>();
  #replays = 0;
  #peak = 0;

  /** @param now returns the Unix time */
  constructor(now: () => number) {
    this.#now = now;
  }

  touch(): void {
    this.#activeAt = this.#now();
  }

  get quietMs(): number {
    return this.#now() - this.#activeAt;
  }

  /** Adds to a fact that lists events in their order. */
  append(name: string, event: string): void {
    this.facts.set(name, this.facts.has(name) ? `${this.facts.get(name)}, ${event}` : event);
    this.touch();
  }

  /** Returns how often a position has been reached, including this time. */
  countVisit(at: string): number {
    const count = (this.#visits.get(at) ?? 0) + 1;
    this.#visits.set(at, count);
    return count;
  }

  /** A run is live until its handler has ended or its signal is aborted. */
  beginRun(scope: string, task: TaskName, signal: AbortSignal): Run {
    const run: Run = {
      task,
      runningSteps: 0,
      activeAt: 0,
      touch: () => void (run.activeAt = this.#activeAt = this.#now()),
      end: () => void this.#live.delete(run),
    };
    run.touch();
    this.scopes.set(task.id, task.scope);
    if (this.countVisit(scope) > 1) this.#replays++;
    else if (task.exclusive !== undefined && task.scope === workflowOf(task.scope)) this.#recordStart(task);
    if (!signal.aborted) this.#live.add(run);
    signal.addEventListener("abort", () => run.end());
    this.#peak = Math.max(this.#peak, this.#live.size);
    return run;
  }

  /** Records which other workflows with the same key, or their descendants, are running a step. */
  #recordStart({ scope, exclusive }: TaskName): void {
    const running = this.#executions.filter(({ task, hasEnded }) => !hasEnded && task.exclusive === exclusive);
    const others = new Set(running.map(({ task }) => workflowOf(task.scope))).difference(new Set([scope]));
    this.starts.getOrInsert(scope, { exclusive, at: this.#now() });
    this.facts.getOrInsert(`start of ${scope}`, others.size === 0 ? "alone" : `beside ${[...others].sort().join()}`);
  }

  get inShortWait(): TaskName[] {
    const isWaiting = (run: Run): boolean => run.runningSteps === 0 && this.#now() - run.activeAt < SHORT_WAIT_MS;
    return [...this.#live].filter(isWaiting).map((run) => run.task);
  }

  beginStep(run: Run, at: string, key: string): Execution {
    run.runningSteps++;
    run.touch();
    const number = this.countVisit(`step ${at}`);
    const execution: Execution = { task: run.task, at, key, number, outcome: "is aborted" };
    this.#executions.push(execution);
    return execution;
  }

  endStep(run: Run, execution: Execution): void {
    execution.hasEnded = true;
    run.runningSteps--;
    run.touch();
  }

  finish(requests: Record<Requests, number>): Observation {
    const byKey = Map.groupBy(this.#executions, ({ key }) => key);
    for (const [at, executions] of Map.groupBy(this.#executions, (each) => each.at)) {
      const keys = [...new Set(executions.map(({ key }) => key))].map((key) => {
        const uses = byKey.get(key) ?? [];
        return uses.map((each) => (each.at === at ? each.outcome : `shared with ${each.at}`)).join(", ");
      });
      this.facts.set(`step ${at}`, keys.map((uses, index) => `key ${index + 1} ${uses}`).join("; "));
      if (this.#isWorkRepeatedAfter(at)) this.notes.set(`step ${at}`, "whose work was repeated");
      if (this.#warnsOfSkipping(executions[0].task, at)) this.notes.set(`step ${at}`, "that is skipped with a warning");
    }
    const costs = { ...requests, replays: this.#replays, "peak of live runs": this.#peak };
    return { facts: this.facts, notes: this.notes, costs };
  }

  #warnsOfSkipping({ id }: TaskName, at: string): boolean {
    const isAbout = (entry: string): boolean => entry.includes("QUORATE_CLEANUP_SKIPPED") && entry.includes(id);
    return /\/undo[.\d]*$/.test(at) && this.warnings.some(isAbout);
  }

  /** Whether a loop has run the step "do" again, after the function of a cleanup from outside the loop. */
  #isWorkRepeatedAfter(at: string): boolean {
    const positions = this.#executions.map((each) => each.at);
    return at.endsWith("/undo") && positions.lastIndexOf(at.replace(/undo$/, "do.1")) > positions.indexOf(at);
  }
}

/** Returns the scope of the workflow that a task descends from. */
export function workflowOf(scope: string): string {
  return scope.split(/[/+]/)[0];
}
