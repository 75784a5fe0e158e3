/** The phase of one delivery of a queue, topic or broker message, with its signal. `life-cycle.ts` has the rules. */
import type { QuorateError } from "../../../errors.ts";
import { fenced } from "../../checks/errors.ts";
import { type Action, ANY_ATTEMPT, type AttemptEvent, advance, type Facts, type Phase } from "./life-cycle.ts";

export class MessageState {
  #phase: Phase = "held";
  /** The default error and the controller are created on demand, because they are expensive. */
  #reason: QuorateError | undefined;
  #controller: AbortController | undefined;
  readonly #describe: () => string;
  readonly #claim: { readonly held: boolean } | undefined;
  readonly #onOver: ((event: AttemptEvent) => void) | undefined;

  /** @param describe names the message in errors */
  constructor(describe: () => string, claim?: { readonly held: boolean }, onOver?: (event: AttemptEvent) => void) {
    this.#describe = describe;
    this.#claim = claim;
    this.#onOver = onOver;
  }

  /** Asking the claim first lets it notice that its session has expired while the process was paused. */
  get phase(): Phase {
    return this.#claim?.held === false ? "over" : this.#phase;
  }

  get held(): boolean {
    return this.phase !== "over";
  }

  get signal(): AbortSignal {
    return this.signalOf(this);
  }

  /** For a message that can know of its loss before the event is reported. */
  signalOf(message: { readonly held: boolean }): AbortSignal {
    this.#controller ??= new AbortController();
    if (!message.held && !this.#controller.signal.aborted) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  /** Whether `signal` has been read. */
  get isAbortable(): boolean {
    return this.#controller !== undefined;
  }

  get description(): string {
    return this.#describe();
  }

  /** Why the message is no longer held. */
  get reason(): QuorateError {
    return this.#reason ?? fenced(this.description);
  }

  /** @throws QuorateError if the message is no longer held, or a settlement is already in flight */
  beginSettlement(): void {
    if (this.phase !== "held") throw this.reason;
    this.apply("settle");
  }

  /**
   * Returns the action that the caller must perform, if any.
   * @param reason aborts the signal if the event ends the attempt; default `FENCED`
   */
  apply(event: AttemptEvent, reason?: QuorateError, facts: Facts = ANY_ATTEMPT): Action | null {
    const next = advance(this.#phase, event, facts);
    if (next === null) return null;
    this.#phase = next.phase;
    if (next.phase === "over") {
      this.#reason = reason;
      this.#controller?.abort(this.reason);
      this.#onOver?.(event);
    }
    return next.action;
  }
}
