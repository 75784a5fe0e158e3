/** Tracks whether a message received from a broker is still held, and settles it by ack, retry or reject. */

import { reasonOf } from "../client/context/error-message.ts";
import type { QuorateError } from "../errors.ts";
import { checkOptions, invalidArgument } from "../shared/arguments/check.ts";
import { asContext } from "../shared/arguments/context.ts";
import { delay } from "../shared/arguments/times.ts";
import type { ReceivedMessage } from "../work/api/interfaces.ts";
import { endsDelivery } from "../work/checks/errors.ts";
import { REDELIVER } from "../work/checks/option-rules.ts";
import { actionOf, type Facts } from "../work/handlers/attempts/life-cycle.ts";
import { MessageState } from "../work/handlers/attempts/message-state.ts";
import { CLOSED_IN_LAST_ATTEMPT, type Interruption } from "../work/handlers/shutdown.ts";

export type Settlement =
  | { readonly type: "ack" }
  | { readonly type: "retry"; readonly delayMs: number; readonly isUncounted?: boolean }
  | { readonly type: "reject"; readonly reason: string };

const ACK: Settlement = { type: "ack" };

export abstract class BrokerMessage<T = unknown> implements ReceivedMessage<T> {
  static {
    asContext(this.prototype);
  }

  readonly value: T;
  readonly attempt: number;
  readonly #state = new MessageState(() => this.description);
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
    return this.#state.held;
  }

  get signal(): AbortSignal {
    return this.#state.signalOf(this);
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

  reject(reason: string, operations?: readonly never[]): Promise<void> {
    return this.#settle({ type: "reject", reason: typeof reason === "string" ? reason : reasonOf(reason) }, operations);
  }

  /**
   * Marks the message as no longer held, without notifying the broker. Settling it then throws `reason`, by default
   * `FENCED`.
   */
  lose(reason?: QuorateError): void {
    this.#state.apply("lose", reason);
    void this.#notify();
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
    this.#state.beginSettlement();
    try {
      const settling = this.settle(how);
      if (settling !== undefined) await settling;
    } catch (error) {
      if (endsDelivery(error)) this.lose();
      else this.#state.apply("refuse");
      throw error;
    }
    this.#state.apply("commit");
    const released = this.#notify();
    if (released !== undefined) await released;
  }

  /** @internal See `ActiveConsumer`. */
  interrupt({ event, reason, onShutdown, failures, attempts }: Interruption & { readonly attempts: number }): boolean {
    const [isLast, { isAbortable }] = [this.attempt >= attempts, this.#state];
    const facts: Facts = { source: "broker", onShutdown, hasStarted: true, isLast, isAbortable };
    const action = this.#state.apply(event, reason, facts);
    if (action === "abandon") void this.#notify();
    if (action === "release") void this.#settleInterrupted({ type: "retry", delayMs: 0, isUncounted: true });
    if (action === "fail") {
      const ids = this as Partial<Record<"messageId" | "offset", string>>;
      void this.#settleInterrupted({ type: "reject", reason: CLOSED_IN_LAST_ATTEMPT }, () =>
        failures.deadLettered(ids.messageId ?? ids.offset ?? "", this.attempt, CLOSED_IN_LAST_ATTEMPT, reason),
      );
    }
    return actionOf(event, facts) === null;
  }

  async #settleInterrupted(how: Settlement, onSettled?: () => void): Promise<void> {
    try {
      await this.settle(how);
      onSettled?.();
    } catch {
      // The broker redelivers the message when the consumer has closed.
    }
    await this.#notify();
  }

  #notify(): Promise<void> | undefined {
    const onOver = this.#onOver;
    this.#onOver = undefined;
    return onOver?.();
  }
}
