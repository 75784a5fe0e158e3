/** Tracks whether a message received from a broker is still held, and settles it by ack, retry or reject. */

import type { QuorateError } from "../../../errors.ts";
import { checkOptions, invalidArgument } from "../../../shared/arguments/check.ts";
import { delay } from "../../../shared/arguments/times.ts";
import { reasonOf } from "../../context/error-message.ts";
import { allowAssignment, builtIn } from "../../work/added-members.ts";
import { endsDelivery, fenced } from "../../work/errors.ts";
import type { ReceivedMessage } from "../../work/interfaces.ts";
import { REDELIVER } from "../../work/option-rules.ts";

export type Settlement =
  | { readonly type: "ack" }
  | { readonly type: "retry"; readonly delayMs: number; readonly isUncounted?: boolean }
  | { readonly type: "reject"; readonly reason: string };

const ACK: Settlement = { type: "ack" };

export abstract class BrokerMessage<T = unknown> implements ReceivedMessage<T> {
  static {
    allowAssignment(this.prototype, ["isAbortable", "isSettling"]);
  }

  readonly value: T;
  readonly attempt: number;
  #state: "held" | "settling" | "over" = "held";
  /**
   * The error of a message that is no longer held. The default error and the abort controller are created on demand,
   * because creating them is expensive.
   */
  #reason: QuorateError | undefined;
  #controller: AbortController | undefined;
  #onOver: (() => Promise<void> | undefined) | undefined;

  constructor(value: T, attempt: number) {
    this.value = value;
    this.attempt = attempt;
  }

  abstract get headers(): Readonly<Record<string, string>>;

  /** Names the message in errors. */
  abstract get description(): string;

  /**
   * Sends the settlement to the broker. After an error the message stays held, unless `endsDelivery` returns true for
   * that error.
   */
  protected abstract settle(how: Settlement): Promise<void> | void;

  get held(): boolean {
    return this.#state !== "over";
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (!this.held) this.#controller.abort(this.#error());
    return this.#controller.signal;
  }

  ack(operations?: readonly never[]): Promise<void> {
    return this.#settle(ACK, operations);
  }

  async retry(options?: { readonly delayMs?: number }): Promise<void> {
    const { delayMs = 0 } = checkOptions("message.retry", options, REDELIVER);
    await this.#settle({ type: "retry", delayMs });
  }

  /** Releases the message for redelivery after `delayMs`, like `retry`, but without using an attempt. */
  async snooze(delayMs: number): Promise<void> {
    await this.#settle({ type: "retry", delayMs: delay(delayMs, "message.snooze", "delayMs"), isUncounted: true });
  }

  /** @internal Whether the application has read `signal`, and so can notice an abort. */
  get isAbortable(): boolean {
    return this.#controller !== undefined;
  }

  /** @internal */
  get isSettling(): boolean {
    return this.#state === "settling";
  }

  reject(reason: string, operations?: readonly never[]): Promise<void> {
    return this.#settle({ type: "reject", reason: typeof reason === "string" ? reason : reasonOf(reason) }, operations);
  }

  /**
   * Marks the message as no longer held, without notifying the broker. Settling it then throws `reason`, by default
   * `FENCED`.
   */
  lose(reason?: QuorateError): void {
    void this.#finish(reason);
  }

  /**
   * Registers the consumer's callback, which runs when the message is settled or lost. A successful settlement waits
   * for its result.
   */
  onEnd(callback: () => Promise<void> | undefined): void {
    this.#onOver = callback;
  }

  async #settle(how: Settlement, operations?: readonly never[]): Promise<void> {
    if (operations !== undefined && operations?.length !== 0) {
      throw invalidArgument(
        `message.${how.type}: a broker cannot commit operations with a message: write them first, idempotently, then call ${how.type} without them`,
      );
    }
    if (this.#state !== "held") throw this.#error();
    this.#state = "settling";
    try {
      const settling = this.settle(how);
      if (settling !== undefined) await settling;
    } catch (error) {
      if (endsDelivery(error)) this.lose();
      else if (this.held) this.#state = "held";
      throw error;
    }
    const released = this.#finish();
    if (released !== undefined) await released;
  }

  #error(): QuorateError {
    return this.#reason ?? fenced(builtIn<BrokerMessage, "description">(this, "description"));
  }

  #finish(reason?: QuorateError): Promise<void> | undefined {
    if (this.#state === "over") return undefined;
    this.#state = "over";
    this.#reason = reason;
    this.#controller?.abort(this.#error());
    return this.#onOver?.();
  }
}
