/**
 * Decides whether an uncaught error ends the child, and with it the current call.
 *
 * The call continues if the error may be that of an earlier call, which `earlier-work.ts` decides.
 */
import type { Socket } from "node:net";
import { inspect } from "node:util";
import { isError } from "../../errors.ts";
import type { Setup } from "../protocol.ts";
import { send } from "./channel.ts";
import { EarlierWork } from "./earlier-work.ts";
import type { Requests } from "./requests.ts";
import { reportCause } from "./watchdog.ts";

const RECHECK_MS = 50;

export class UncaughtErrors {
  readonly #input: Socket;
  /** Null if every error ends the call. */
  readonly #earlierWork: EarlierWork | null;
  #hasSurvived = false;
  /** The requests of the current call. */
  #requests: Requests | null = null;

  constructor(input: Socket, { onUncaught }: Setup) {
    this.#input = input;
    this.#earlierWork = onUncaught === "fail" ? null : new EarlierWork();
    process.on("uncaughtExceptionMonitor", (error: unknown) => this.#onError(error));
  }

  onCallStart(requests: Requests): void {
    this.#requests = requests;
    this.#earlierWork?.onCallStart();
  }

  onCallEnd(): void {
    this.#requests = null;
    if (this.#hasSurvived) this.#input.ref();
  }

  #onError(error: unknown): void {
    if (process.listenerCount("uncaughtException") > 0) return;
    const cause = `had an uncaught error: ${isError(error) ? (error.stack ?? error.message) : inspect(error)}`;
    const requests = this.#requests;
    if (requests === null || this.#earlierWork?.mayHaveThrown() !== true) return reportCause(cause);
    process.once("uncaughtException", () => undefined);
    send({ type: "survived", cause });
    if (this.#hasSurvived) return;
    this.#hasSurvived = true;
    // If the error was the call's own, its promise may never settle. The process exits once nothing is left to settle it.
    this.#input.unref();
    process.on("beforeExit", () => {
      if (requests.isIdle) reportCause(cause);
      else setTimeout(() => undefined, RECHECK_MS);
    });
  }
}
