/** Records what a user sees of one run of a scenario, as named facts. */

export interface Observation {
  /** The operator's calls come first, in the order in which they began. */
  readonly facts: ReadonlyMap<string, string>;
  /** Circumstances of facts. They are not compared, but let the list of intended differences be narrow. */
  readonly notes: ReadonlyMap<string, string>;
  readonly costs: Readonly<Record<Cost, number>>;
}

export type Cost = "commits" | "replays" | "peak of live runs";

export interface TaskName {
  readonly type: string;
  readonly id: string;
  /** Its name in facts. */
  readonly scope: string;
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
  readonly at: string;
  readonly key: string;
  /** Among those at its position, from 1. */
  readonly number: number;
  outcome: "is aborted" | "fails" | "succeeds";
}

/** The documented 200 ms, and the latencies around them. */
const SHORT_WAIT_MS = 220;

export class Journal {
  readonly facts = new Map<string, string>();
  readonly notes = new Map<string, string>();
  /** The positions of the registered cleanups. */
  readonly cleanups = new Set<string>();
  activeAt = 0;
  readonly #now: () => number;
  readonly #visits = new Map<string, number>();
  readonly #executions: Execution[] = [];
  readonly #live = new Set<Run>();
  #replays = 0;
  #peak = 0;

  constructor(now: () => number) {
    this.#now = now;
  }

  touch(): void {
    this.activeAt = this.#now();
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
      touch: () => void (run.activeAt = this.activeAt = this.#now()),
      end: () => void this.#live.delete(run),
    };
    run.touch();
    if (this.countVisit(scope) > 1) this.#replays++;
    if (!signal.aborted) this.#live.add(run);
    signal.addEventListener("abort", () => run.end());
    this.#peak = Math.max(this.#peak, this.#live.size);
    return run;
  }

  get inShortWait(): TaskName[] {
    const isWaiting = (run: Run): boolean => run.runningSteps === 0 && this.#now() - run.activeAt < SHORT_WAIT_MS;
    return [...this.#live].filter(isWaiting).map((run) => run.task);
  }

  beginStep(run: Run, at: string, key: string): Execution {
    run.runningSteps++;
    run.touch();
    const execution: Execution = { at, key, number: this.countVisit(`step ${at}`), outcome: "is aborted" };
    this.#executions.push(execution);
    return execution;
  }

  endStep(run: Run): void {
    run.runningSteps--;
    run.touch();
  }

  finish(commits: number): Observation {
    const byKey = Map.groupBy(this.#executions, ({ key }) => key);
    for (const [at, executions] of Map.groupBy(this.#executions, (each) => each.at)) {
      const keys = [...new Set(executions.map(({ key }) => key))].map((key) => {
        const uses = byKey.get(key) ?? [];
        return uses.map((each) => (each.at === at ? each.outcome : `shared with ${each.at}`)).join(", ");
      });
      this.facts.set(`step ${at}`, keys.map((uses, index) => `key ${index + 1} ${uses}`).join("; "));
      if (this.#isWorkRepeatedAfter(at)) this.notes.set(`step ${at}`, "whose work was repeated");
    }
    for (const at of this.cleanups) {
      if (this.#executions.every((each) => this.cleanups.has(each.at) || scopeOf(each.at) !== scopeOf(at)))
        this.notes.set(`step ${at}`, "with nothing to undo");
    }
    const costs = { commits, replays: this.#replays, "peak of live runs": this.#peak };
    return { facts: this.facts, notes: this.notes, costs };
  }

  /** Whether a loop has run the step "do" again, after the function of a cleanup from outside the loop. */
  #isWorkRepeatedAfter(at: string): boolean {
    const positions = this.#executions.map((each) => each.at);
    return at.endsWith("/undo") && positions.lastIndexOf(at.replace(/undo$/, "do.1")) > positions.indexOf(at);
  }
}

function scopeOf(at: string): string {
  return at.slice(0, at.lastIndexOf("/"));
}
