/**
 * Wraps an engine and reports its inputs and effects to an observer, without changing its behavior.
 *
 * The observer is called after the engine, so it sees the state after each input and the effects that the owner
 * receives. An exception from the observer propagates to the engine's caller.
 */
import type { MemberId } from "../../environment.ts";
import type { Effects, Engine, EngineOptions, EngineStart, Entry, Input, Status } from "./engine.ts";
import type { EngineKind } from "./engines.ts";

export interface EngineObserver {
  /**
   * Called when a member's engine is created. `incarnation` counts that member's starts from 1; earlier incarnations
   * have ended.
   */
  started(id: MemberId, incarnation: number, start: EngineStart, engine: Engine, options: EngineOptions): void;
  /** Called after the engine has processed an input. `now` is on the member's own clock. */
  stepped(id: MemberId, incarnation: number, input: Input, now: number): void;
  /** Called when the owner drains the effects, before it performs them. */
  drained(id: MemberId, incarnation: number, effects: Effects, status: Status): void;
}

/**
 * Returns an engine kind whose engines report to `observer`. Call it once per cluster: members are identified by ID,
 * and their incarnations are counted from this call.
 */
export function withObserver(kind: EngineKind, observer: EngineObserver): EngineKind {
  const incarnations = new Map<MemberId, number>();
  return {
    ...kind,
    create: (options, start, now) => {
      const engine = kind.create(options, start, now);
      const incarnation = (incarnations.get(options.id) ?? 0) + 1;
      incarnations.set(options.id, incarnation);
      observer.started(options.id, incarnation, start, engine, options);
      return new ObservedEngine(engine, observer, options.id, incarnation);
    },
  };
}

class ObservedEngine implements Engine {
  readonly #engine: Engine;
  readonly #observer: EngineObserver;
  readonly #id: MemberId;
  readonly #incarnation: number;

  constructor(engine: Engine, observer: EngineObserver, id: MemberId, incarnation: number) {
    this.#engine = engine;
    this.#observer = observer;
    this.#id = id;
    this.#incarnation = incarnation;
  }

  step(input: Input, now: number): void {
    this.#engine.step(input, now);
    this.#observer.stepped(this.#id, this.#incarnation, input, now);
  }

  effects(): Effects {
    const effects = this.#engine.effects();
    this.#observer.drained(this.#id, this.#incarnation, effects, this.#engine.status);
    return effects;
  }

  get status(): Status {
    return this.#engine.status;
  }

  entryAt(index: number): Entry | null {
    return this.#engine.entryAt(index);
  }
}
