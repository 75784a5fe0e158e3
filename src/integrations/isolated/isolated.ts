/**
 * Makes an ordinary handler that runs a module in child processes. The worker keeps the session, claims and timers, and a
 * child has no connection to the store.
 */

import { warnOnce } from "../../shared/arguments/warning.ts";
import type { ReceivedMessage } from "../../work/api/interfaces.ts";
import { Call, type Context } from "./call.ts";
import type { IsolatedMessage, IsolatedStep, IsolatedTask, Kind } from "./contexts.ts";
import { type IsolatedOptions, settingsOf } from "./options.ts";
import { Pool } from "./pool.ts";
import { refusal } from "./values.ts";

/** The methods of a handler from `isolated`. */
export interface IsolatedProcesses extends AsyncDisposable {
  /**
   * Loads the module in a child, so that a broken deploy can fail before its worker claims anything.
   * @throws QuorateError `CONFIG` if the module cannot be loaded
   */
  ready(this: void): Promise<void>;
  /** Waits for the current calls, and ends the children. A later call starts new ones. A process can exit without it. */
  close(this: void): Promise<void>;
}

const MANY_HANDLERS = 32;
const handlerCounts = new Map<string, number>();

/** Members that only validate the declared kind. */
const REQUIRED: Readonly<Record<Kind, readonly string[]>> = {
  task: ["signal", "checkpoint"],
  step: ["signal", "key", "append"],
  message: ["signal", "value", "ack"],
};

/**
 * Returns a task handler that runs the default export of a module in a child process. Create it once, because it owns its
 * children. Pass the type of that export to keep its input and result types.
 *
 * A child flushes its OpenTelemetry spans and metrics before it ends, within `killAfterMs`, or within 1 s after the
 * worker has exited.
 *
 * A worker that gives a task back because all children are busy pauses for 250 ms.
 *
 * On Windows, which is untested, a child runs `taskkill /t` on itself when it is killed after an abort, exceeds
 * `maxRssMb`, or is replaced while a subprocess is running. If the child crashes or the worker exits, only the child's
 * direct subprocesses end with it. A program that was started through a shell continues, as it does if only its shell
 * is killed.
 * @param moduleUrl a file URL or an absolute path
 * @throws QuorateError `INVALID_ARGUMENT`, or `CONFIG` if Bun or Deno cannot start such a child
 * @example
 * ```ts
 * q.tasks.define("resize", isolated(new URL("./resize.js", import.meta.url)), { runMs: 60_000 }).start();
 * ```
 */
export function isolated<
  // oxlint-disable-next-line typescript/no-explicit-any -- the handler chooses its state, which it both reads and writes
  Handler extends (input: never, task: IsolatedTask<any>) => unknown = (input: unknown) => unknown,
>(
  moduleUrl: URL | string,
  options?: IsolatedOptions & { readonly kind?: "task" },
): IsolatedProcesses & ((input: Parameters<Handler>[0], task: IsolatedTask) => Promise<Awaited<ReturnType<Handler>>>);
/** Returns a function to call in a step, with an input and the step's context. */
export function isolated<Handler extends (input: never, step: IsolatedStep) => unknown = (input: unknown) => unknown>(
  moduleUrl: URL | string,
  options: IsolatedOptions & { readonly kind: "step" },
): IsolatedProcesses &
  ((
    input: Parameters<Handler>[0],
    step: Pick<IsolatedStep, "key" | "signal">,
  ) => Promise<Awaited<ReturnType<Handler>>>);
/** Returns a handler for the `process()` of a queue or consumer group. */
export function isolated<
  Handler extends (message: IsolatedMessage<never>) => unknown = (message: IsolatedMessage) => unknown,
>(
  moduleUrl: URL | string,
  options: IsolatedOptions & { readonly kind: "message" },
): IsolatedProcesses &
  ((
    message: ReceivedMessage<Parameters<Handler>[0] extends { readonly value: infer T } ? T : unknown>,
  ) => Promise<void>);
export function isolated(moduleUrl: URL | string, options?: IsolatedOptions): IsolatedProcesses {
  const settings = settingsOf(moduleUrl, options);
  const { kind, url } = settings;
  handlerCounts.set(url, (handlerCounts.get(url) ?? 0) + 1);
  if (handlerCounts.get(url) === MANY_HANDLERS) {
    const problem = `${MANY_HANDLERS} handlers were created for ${url}, each with its own child processes`;
    warnOnce(`isolated: ${problem}: create one, outside your handlers and steps`, "QUORATE_ISOLATED");
  }
  const pool = new Pool(settings);
  const handler = async (first: unknown, second: unknown): Promise<unknown> => {
    const [input, context] = kind === "message" ? [undefined, first] : [first, second];
    if (!REQUIRED[kind].every((name) => name in Object(context))) {
      throw refusal(
        `the handler for ${url} has the kind "${kind}", but was called without a ${kind}: pass the ${kind} itself, or set ` +
          'the option kind to "task", "step" or "message"; batches are not supported',
      );
    }
    const call = new Call(kind, input, context as Context);
    pool.run(call);
    return await call.result;
  };
  const close = (): Promise<void> => pool.close();
  return Object.assign(handler, { ready: () => pool.ready(), close, [Symbol.asyncDispose]: close });
}
