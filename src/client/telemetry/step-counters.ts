/** Counts the attempts of a task type's steps. Only a name that has failed gets series, because names are unbounded. */
import { errorType, OTHER, withoutIds } from "./attributes.ts";
import type { Sample } from "./instruments.ts";

const MAX_STEPS = 20;
/** For names that fail in `MIN_TASKS` tasks, because names with an item in them can use up `MAX_STEPS`. */
const RESERVED_STEPS = 20;
const MIN_TASKS = 3;
const MAX_CANDIDATES = 500;
const MAX_ERROR_TYPES = 5;

interface Counts {
  successes: number;
  /** By error type. */
  readonly failures: Map<string, number>;
}

export class StepCounters {
  readonly #steps = new Map<string, Counts>();
  /** The tasks in which each name without a label has failed. The latest name is last. */
  readonly #candidates = new Map<string, Set<string>>();

  addFailure(step: string, error: unknown, taskId: string): void {
    const name = this.#assignLabel(withoutIds(step), taskId);
    const counts = this.#steps.get(name) ?? { successes: 0, failures: new Map<string, number>() };
    this.#steps.set(name, counts);
    const type = labelIn(counts.failures, boundedErrorType(error), MAX_ERROR_TYPES);
    counts.failures.set(type, (counts.failures.get(type) ?? 0) + 1);
  }

  #assignLabel(name: string, taskId: string): string {
    if (labelIn(this.#steps, name, MAX_STEPS) === name) return name;
    // One entry is `_OTHER`.
    if (this.#steps.size > MAX_STEPS + RESERVED_STEPS) return OTHER;
    const tasks = (this.#candidates.get(name) ?? new Set<string>()).add(taskId);
    this.#candidates.delete(name);
    if (tasks.size >= MIN_TASKS) return name;
    this.#candidates.set(name, tasks);
    const [oldest = name] = this.#candidates.keys();
    if (this.#candidates.size > MAX_CANDIDATES) this.#candidates.delete(oldest);
    return OTHER;
  }

  addSuccess(step: string): void {
    if (this.#steps.size === 0) return;
    const counts = this.#steps.get(labelIn(this.#steps, withoutIds(step), MAX_STEPS));
    if (counts !== undefined) counts.successes += 1;
  }

  *samples(type: string): Generator<Sample> {
    for (const [name, { successes, failures }] of this.#steps) {
      const attributes = { "quorate.task.type": type, "quorate.step.name": name };
      yield ["quorate.step.successes", attributes, successes];
      for (const [error, count] of failures)
        yield ["quorate.step.failures", { ...attributes, "error.type": error }, count];
    }
  }
}

function labelIn(known: ReadonlyMap<string, unknown>, value: string, max: number): string {
  return known.has(value) || known.size < max ? value : OTHER;
}

/** An application can give an error any name. */
function boundedErrorType(error: unknown): string {
  try {
    return /^[\w$.-]{1,64}$/.exec(errorType(error))?.[0] ?? OTHER;
  } catch {
    // A getter or a proxy threw.
    return OTHER;
  }
}
