/**
 * Decides whether an uncaught error ends the child, and with it the current call.
 *
 * If earlier calls had left timers, sockets or requests open when this one began, the error may be theirs. Its async context
 * cannot tell, because a pooled connection keeps that of the call that opened it. The call then continues.
 */
import type { Socket } from "node:net";
import { inspect } from "node:util";
import { isError } from "../../errors.ts";
import { runtime } from "../../shared/node/runtime.ts";
import { send } from "./channel.ts";
import type { Requests } from "./requests.ts";
import { reportCause } from "./watchdog.ts";

const RECHECK_MS = 50;

export class UncaughtErrors {
  readonly #input: Socket;
  /** The input, standard output and standard error. */
  readonly #ownResources = process.getActiveResourcesInfo().filter((type) => /^(Pipe|TTY)Wrap$/.test(type)).length;
  #hasRunCall = false;
  #hasSurvived = false;
  /** The requests of the current call, if it shares the process with the work of earlier ones. */
  #sharing: Requests | null = null;

  constructor(input: Socket) {
    this.#input = input;
    process.on("uncaughtExceptionMonitor", (error: unknown) => this.#onError(error));
  }

  onCallStart(requests: Requests): void {
    if (this.#hasRunCall && this.#mayHaveOpenWork()) this.#sharing = requests;
    this.#hasRunCall = true;
  }

  onCallEnd(): void {
    this.#sharing = null;
    if (this.#hasSurvived) this.#input.ref();
  }

  /** Bun lists no resources, and Deno only some. */
  #mayHaveOpenWork(): boolean {
    return runtime() !== "Node" || process.getActiveResourcesInfo().length > this.#ownResources;
  }

  #onError(error: unknown): void {
    if (process.listenerCount("uncaughtException") > 0) return;
    const cause = `had an uncaught error: ${isError(error) ? (error.stack ?? error.message) : inspect(error)}`;
    const requests = this.#sharing;
    if (requests === null) return reportCause(cause);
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
