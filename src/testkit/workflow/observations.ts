/** The values that leave the handlers and steps of one run. */
import { fieldsOf, show } from "./values.ts";

interface Source {
  /**
   * A step's function gives a `result`, a `record`, or an `output` through `effect`, `publish` and `append`. A handler
   * gives an `argument` to those methods, the length of a `wait`, or a record `outside` steps.
   */
  readonly kind: "result" | "record" | "output" | "argument" | "wait" | "outside";
  readonly subject: string;
  /** Together these identify a call in a step's function, however often that runs. */
  readonly step?: string;
  readonly call?: string;
  /** The task whose next replay discards this effect. */
  readonly pendingIn?: string;
}

export interface Value {
  readonly text: string;
  readonly fields: ReadonlyMap<string, unknown>;
}

export type Observation = Source & Value;

export class Observations {
  all: Observation[] = [];
  /** The starts and ends of step functions, and the ends of the sleeps of `drive`. */
  readonly order: string[] = [];
  /** The calls of handlers that have reached their task. */
  readonly calls: Set<string> = new Set();

  /** @param stepKey is masked, because it differs between runs */
  add(source: Source, value: unknown, stepKey?: string): void {
    // Parallel branches can exchange the numbers of a repeated name.
    const subject = source.subject.replaceAll(/ #\d+(?= of |$)/g, "");
    this.all.push({ ...source, subject, ...describeValue(value, stepKey) });
  }

  /** Ignores the replays of a call, as the task does. */
  addOnce(kind: Source["kind"], call: string, value: unknown): void {
    if (!this.calls.has(call)) this.add({ kind, subject: call }, value);
    this.calls.add(call);
  }

  discardEffects(task: string): void {
    this.all = this.all.filter(({ pendingIn }) => pendingIn !== task);
  }

  of(subject: string): Observation[] {
    return this.all.filter((each) => each.subject === subject);
  }

  /** Whether the steps of both runs have met the application's fakes in the same state. */
  hasOrderOf(other: Observations): boolean {
    const shared = new Set(this.order.filter((each) => other.order.includes(each)));
    const [mine, theirs] = [this, other].map(({ order }) => order.filter((each) => shared.has(each)).join("\n"));
    return mine === theirs;
  }
}

export function describeValue(value: unknown, stepKey?: string): Value {
  const mask = (text: string): string => (stepKey === undefined ? text : text.replaceAll(stepKey, "<step key>"));
  const fields = fieldsOf(value);
  for (const [path, field] of fields) if (typeof field === "string") fields.set(path, mask(field));
  return { text: mask(show(value)), fields };
}
