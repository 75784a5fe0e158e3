/** Reports the failed messages of a consumer to its processor's listeners and to the failure log. */

import { reasonOf } from "../../client/context/error-message.ts";
import { outsideHoldScope } from "../../client/context/hold-scope.ts";
import * as is from "../../shared/arguments/rules.ts";
import { logOf } from "../../shared/arguments/warning.ts";
import { warnIfNotEncrypted } from "../encryption/message-encryption.ts";
import type { HandlerState } from "./handler-state.ts";

/** Emitted after a failed message has been scheduled for a retry or dead-lettered. An explicit `reject()` emits nothing. */
export interface MessageFailed {
  /** The `messageId` of a queue's message or the `offset` of a topic's, as `deadLetters.replay` takes it. */
  readonly id: string;
  readonly attempt: number;
  readonly reason: string;
  /** The value that the handler or the codec threw. Undefined if the message ran out of attempts without an error. */
  readonly error: unknown;
  /** False if the message is now a dead letter. */
  readonly willRetry: boolean;
}

type Listener = (event: MessageFailed) => unknown;

export class MessageFailures {
  readonly handlers: HandlerState;
  readonly #listeners = new Set<Listener>();

  constructor(handlers: HandlerState) {
    this.handlers = handlers;
  }

  on(event: "failed", listener: Listener): void {
    check("processor.on", event, listener);
    this.#listeners.add(listener);
  }

  off(event: "failed", listener: Listener): void {
    check("processor.off", event, listener);
    this.#listeners.delete(listener);
  }

  /** Reports a message that the consumer dead-lettered without delivering it. */
  deadLettered(id: string, attempt: number, reason: string, error?: unknown): void {
    warnIfNotEncrypted(this.handlers.clock, this.handlers.source, error);
    this.emit({ id, attempt, reason, error, willRetry: false });
  }

  /** A listener's error is reported as a warning, because the message is already settled. */
  emit(event: MessageFailed): void {
    if (!event.willRetry) this.handlers.failureLog.report("message", event, this.#listeners.size > 0);
    for (const listener of Array.from(this.#listeners)) {
      (async () => await outsideHoldScope(() => listener(event)))().catch((error: unknown) => {
        logOf(this.handlers.clock).warnOnce(
          `a processor's "failed" listener threw ${reasonOf(error)}`,
          "QUORATE_LISTENER_ERROR",
        );
      });
    }
  }
}

function check(call: string, event: unknown, listener: unknown): void {
  is.oneOf("failed")(event, call, "event");
  is.callback(listener, call, "listener");
}
