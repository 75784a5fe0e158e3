/** What an application has observed. The name of an activity's fact or duration starts with its kind and label. */
import type { Activity } from "./scenario.ts";

export interface Measure {
  readonly value: number;
  /** By how much it may exceed the limit's ratio, because small values vary by more than that. */
  readonly slack: number;
}

const SLACK_OF_REQUESTS = 10;
/** In one-way latencies of the caller, and beyond that in ms. */
const SLACK_OF_HOPS = 4;
const SLACK_MS = 50;

export interface Report {
  fact(what: string, value: string): void;
  /** Extends a fact that is a sequence. */
  append(what: string, value: string): void;
  /** Records the text that `call` returns, "ok" or its error's code, and returns that too. */
  result(what: string, call: () => Promise<unknown>): Promise<string>;
  /** Records a duration or another cost, or the highest of several. */
  measure(what: string, cost: number): void;
  timed<T>(what: string, call: () => Promise<T>): Promise<T>;
}

/** Returns the text that a call returns, "ok", or its error's code. An error without a code is the application's mistake. */
export function outcomeOf(call: Promise<unknown>): Promise<string> {
  return call.then(
    (value) => (typeof value === "string" ? value : "ok"),
    (error) => error.code ?? String(error),
  );
}

export class Journal {
  readonly facts: Map<string, string> = new Map();
  readonly measures: Map<string, Measure> = new Map();
  /** By the ID of an instance: its latest registration. */
  readonly instances: Map<string, { port: number; process: object; mayHaveEnded(): boolean }> = new Map();
  readonly #now: () => number;
  #requests = 0;
  #isClosed = false;

  constructor(now: () => number) {
    this.#now = now;
  }

  countRequest(): void {
    this.#requests++;
  }

  /** Extends a sequence that belongs to no activity. */
  append(name: string, value: string): void {
    this.#set(name, this.facts.has(name) ? `${this.facts.get(name)}, ${value}` : value);
  }

  reportOf({ kind, label }: Activity, latencyMs: number): Report {
    const named = (what: string): string => `${kind} ${label}: ${what}`;
    const measure = (what: string, cost: number): void => {
      const value = Math.max(Math.round(cost), this.measures.get(named(what))?.value ?? 0);
      if (!this.#isClosed) this.measures.set(named(what), { value, slack: SLACK_OF_HOPS * latencyMs + SLACK_MS });
    };
    return {
      fact: (what, value) => this.#set(named(what), value),
      append: (what, value) => this.append(named(what), value),
      result: async (what, call) => {
        const outcome = await outcomeOf(call());
        this.#set(named(what), outcome);
        return outcome;
      },
      measure,
      timed: (what, call) => {
        const from = this.#now();
        return call().finally(() => measure(`ms of ${what}`, this.#now() - from));
      },
    };
  }

  /** Ignores what follows, such as the errors of closing the stores. */
  close(): this {
    this.measures.set("requests", { value: this.#requests, slack: SLACK_OF_REQUESTS });
    this.#isClosed = true;
    return this;
  }

  #set(name: string, value: string): void {
    if (!this.#isClosed) this.facts.set(name, value);
  }
}
