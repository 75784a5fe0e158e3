/**
 * Lets an attempt whose connection gets no response connect to further instances, as Happy Eyeballs does for addresses.
 * The request is sent only on the connection that opens first. None is given up before then, so a slow one can still win.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { PickResult } from "../../placement/balance/policy.ts";
import { CANCELLED, outcomeOfError, PossiblyDelivered } from "./call-policy.ts";
import type { Instance } from "./instance.ts";

/** How an adapter that can see its connection takes part in the race. */
export interface Connection {
  /** Reports that the request waits for a connection, and will not be sent unless `claim` allows it. */
  waiting(): void;
  /** Call it when the connection is open. Returns whether the request may be sent. */
  claim(): boolean;
}

interface RaceOptions<T> {
  readonly clock: Clock;
  /** How long each connection has before the next one starts. */
  readonly delayMs: number;
  readonly maxConnections: number;
  readonly isFailure: ((error: unknown) => boolean) | undefined;
  /** Returns an instance that the call has not tried, if there is one. */
  readonly pickOther: () => PickResult<Instance> | null;
  readonly send: (instance: Instance) => Promise<T>;
}

const races = new WeakMap<object, Pick<ConnectionRace<unknown>, "connectionTo">>();

/** Returns undefined if the attempt does not come from a `Caller`. */
export function connectionOf(attempt: object, instance: Instance): Connection | undefined {
  return races.get(attempt)?.connectionTo(instance);
}

export class ConnectionRace<T> implements Disposable {
  readonly #options: RaceOptions<T>;
  readonly #result = Promise.withResolvers<T>();
  /** Oldest first, and never empty. */
  #picks: PickResult<Instance>[];
  #timer: Scheduled | undefined;
  #isDecided = false;

  constructor(first: PickResult<Instance>, options: RaceOptions<T>) {
    this.#picks = [first];
    this.#options = options;
  }

  /** The pick that the attempt's outcome belongs to. The race ends all others. */
  get picked(): PickResult<Instance> {
    return this.#picks[0] as PickResult<Instance>;
  }

  run(attempt: object): Promise<T> {
    races.set(attempt, this);
    void this.#send(this.picked);
    return this.#result.promise;
  }

  connectionTo(instance: Instance): Connection {
    return {
      waiting: () => {
        if (!this.#isDecided && this.#timer === undefined) this.#schedule();
      },
      claim: () => this.#decide(instance),
    };
  }

  [Symbol.dispose](): void {
    this.#decide(this.picked.instance);
  }

  #schedule(): void {
    const { clock, delayMs, maxConnections, pickOther } = this.#options;
    this.#timer = clock.after(delayMs, () => {
      this.#schedule();
      const other = this.#picks.length < maxConnections ? pickOther() : null;
      if (other === null) return;
      this.#picks.push(other);
      void this.#send(other);
    });
  }

  async #send(pick: PickResult<Instance>): Promise<void> {
    try {
      const result = await this.#options.send(pick.instance);
      if (this.#decide(pick.instance)) this.#result.resolve(result);
    } catch (error) {
      if (!this.#picks.includes(pick)) return;
      if (this.#picks.length === 1) return this.#result.reject(error);
      this.#picks = this.#picks.filter((other) => other !== pick);
      this.#fail(pick, error);
    }
  }

  /** Makes `instance` the winner, unless it has already lost. Only an instance that it has overtaken has failed. */
  #decide(instance: Instance): boolean {
    const picks = this.#picks;
    const winner = picks.findIndex((pick) => pick.instance === instance);
    if (winner < 0) return false;
    this.#isDecided = true;
    this.#timer?.cancel();
    this.#picks = picks.slice(winner, winner + 1);
    for (const pick of picks.slice(0, winner)) this.#fail(pick, overtaken());
    for (const pick of picks.slice(winner + 1)) pick.ended({ now: this.#options.clock.now(), ...CANCELLED });
    return true;
  }

  #fail(pick: PickResult<Instance>, error: unknown): void {
    let outcome = CANCELLED;
    try {
      outcome = outcomeOfError(error, this.#options.isFailure);
    } catch (thrown) {
      this.#result.reject(new PossiblyDelivered("isFailure threw an error", { cause: thrown }));
    }
    pick.ended({ now: this.#options.clock.now(), ...outcome });
  }
}

/** The error of a connection that has lost its race. */
export function overtaken(): Error {
  return Object.assign(new Error("another instance accepted a connection first"), {
    code: "ETIMEDOUT",
    syscall: "connect",
  });
}
