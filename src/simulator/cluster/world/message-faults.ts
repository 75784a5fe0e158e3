/**
 * Drops, duplicates and delays individual messages before they reach an engine. A connected link never does this, but
 * full queues and reconnects can. The wrapped engine is unaware of the faults.
 */

import type { MemberId } from "../../../environment.ts";
import type { Engine, Input } from "../../../server/consensus/engine.ts";
import type { EngineKind } from "../../../server/consensus/engines.ts";
import type { SeededRandom } from "../../../server/consensus/random.ts";

export interface MessageFaultRates {
  /** The probability of each fault, from 0 to 1. */
  loss: number;
  duplication: number;
  delay: number;
  maxDelayMs: number;
}

export const NO_MESSAGE_FAULTS: MessageFaultRates = { loss: 0, duplication: 0, delay: 0, maxDelayMs: 0 };

export interface MessageFaultOptions {
  readonly rates: (id: MemberId) => MessageFaultRates;
  readonly random: SeededRandom;
  /**
   * Runs a callback after a delay in the member's process, if the same incarnation is still serving. `now` is the time
   * on the member's clock.
   */
  readonly later: (id: MemberId, delayMs: number, run: (now: number) => void) => void;
}

export function withMessageFaults(kind: EngineKind, options: MessageFaultOptions): EngineKind {
  return {
    ...kind,
    create: (engineOptions, start, now) => new MessageFaultEngine(kind.create(engineOptions, start, now), options),
  };
}

class MessageFaultEngine implements Engine {
  readonly #engine: Engine;
  readonly #options: MessageFaultOptions;

  constructor(engine: Engine, options: MessageFaultOptions) {
    this.#engine = engine;
    this.#options = options;
  }

  get status(): Engine["status"] {
    return this.#engine.status;
  }

  entryAt(index: number): ReturnType<Engine["entryAt"]> {
    return this.#engine.entryAt(index);
  }

  effects(): ReturnType<Engine["effects"]> {
    return this.#engine.effects();
  }

  step(input: Input, now: number): void {
    if (input.type === "message" && this.#injectFault(input)) return;
    this.#engine.step(input, now);
  }

  /** Returns true if the message was dropped or delayed, and must not be delivered now. */
  #injectFault(input: Input): boolean {
    const { id } = this.#engine.status;
    const { rates, random, later } = this.#options;
    const { loss, duplication, delay, maxDelayMs } = rates(id);
    if (loss === 0 && duplication === 0 && delay === 0) return false;
    const arrive = (time: number): void => this.#engine.step(input, time);
    if (random.bernoulli(loss)) return true;
    if (random.bernoulli(duplication)) later(id, random.between(0, maxDelayMs), arrive);
    if (!random.bernoulli(delay)) return false;
    later(id, random.between(0, maxDelayMs), arrive);
    return true;
  }
}
