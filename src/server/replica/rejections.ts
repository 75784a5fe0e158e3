/** Rejects proposals at the end of the event-loop iteration. One callback serves them all, so responses share socket writes. */
import type { Clock } from "../../environment.ts";
import type { QuorateError } from "../../errors.ts";
import { etcdErrors } from "../../shared/wire/etcd-errors.ts";
import type { CommandResult } from "../state-machine/keyspace.ts";

type Done = (result: CommandResult) => void;

export class Rejections {
  readonly #clock: Pick<Clock, "soon">;
  readonly #revision: () => number;
  /**
   * All overload rejections share one error, because capturing a stack trace costs more than the rest of a rejection.
   */
  readonly #overloaded = etcdErrors.tooManyRequests();
  readonly #waiting: { readonly done: Done; readonly error: QuorateError }[] = [];

  constructor(clock: Pick<Clock, "soon">, revision: () => number) {
    this.#clock = clock;
    this.#revision = revision;
  }

  add(done: Done, error: QuorateError = this.#overloaded): void {
    if (this.#waiting.push({ done, error }) === 1) this.#clock.soon(() => this.#flush());
  }

  #flush(): void {
    const revision = this.#revision();
    for (const { done, error } of this.#waiting.splice(0)) done({ type: "error", revision, error });
  }
}
