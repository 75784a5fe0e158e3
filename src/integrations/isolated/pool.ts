/**
 * The children of one isolated handler. There are at most as many as there have been calls at once. That includes children
 * that are stopping, because a worker starts its next task without waiting for an aborted one.
 */
import { reasonOf } from "../../client/context/error-message.ts";
import { hasCode } from "../../client/context/operation-context.ts";
import { UNAVAILABLE_CODE, UnavailableError } from "../../client/context/unavailable.ts";
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { warn, warnOnce } from "../../shared/arguments/warning.ts";
import { describeRuntime, runtime } from "../../shared/node/runtime.ts";
import type { Call } from "./call.ts";
import { type ChildEvents, ChildHandle } from "./child-handle.ts";
import { DEFAULT_MAX_PROCESSES, type Settings } from "./options.ts";

const WARNING = "QUORATE_ISOLATED";
const NO_CHILD_RETRY_MS = 250;

export class Pool implements ChildEvents {
  readonly #settings: Settings;
  readonly #children = new Set<ChildHandle>();
  readonly #waiting = new Set<Call>();
  #capacity = 1;
  #ready: PromiseWithResolvers<void> | null = null;
  #hasLoadFailed = false;
  /** The problem that has been reported since the last successful load. */
  #reported = "";

  constructor(settings: Settings) {
    this.#settings = settings;
  }

  run(call: Call): void {
    const { url, maxProcesses } = this.#settings;
    for (const child of this.#children) child.checkAborted();
    this.#waiting.add(call);
    const noChild = (): UnavailableError =>
      new UnavailableError(`no child process of ${url} was ready in time`, { retryAfterMs: NO_CHILD_RETRY_MS });
    call.onAbort = (reason) => {
      this.#waiting.delete(call);
      // A step's timeout must not fail a function that has never started.
      if (hasCode(reason, "TIMEOUT")) call.refuse(noChild());
      else call.reject(reason);
    };
    const calls = this.#waiting.size + this.#count("busy");
    this.#capacity = Math.min(maxProcesses, Math.max(this.#capacity, calls));
    if (calls > maxProcesses && maxProcesses === DEFAULT_MAX_PROCESSES) {
      warnOnce(
        `isolated: calls of ${url} wait, because maxProcesses is ${maxProcesses}: raise it, or lower concurrency`,
        WARNING,
      );
    }
    this.#dispatch();
    if (!this.#waiting.has(call)) return;
    call.limitWait(() => {
      const problem = `a task was snoozed after waiting a quarter of its time limit for a child process of ${url}`;
      warnOnce(`isolated: ${problem}: if that happens often, raise runMs or heartbeatMs`, WARNING);
      this.#waiting.delete(call);
      call.refuse(noChild());
    });
  }

  async ready(): Promise<void> {
    if (this.#count("idle") + this.#count("busy") > 0) return;
    this.#ready ??= Promise.withResolvers();
    const { promise } = this.#ready;
    this.#dispatch();
    await promise;
  }

  async close(): Promise<void> {
    await Promise.allSettled([this.#ready?.promise, ...Array.from(this.#waiting, ({ result }) => result)]);
    await Promise.all(Array.from(this.#children, (child) => child.retire()));
  }

  onLoaded(): void {
    [this.#hasLoadFailed, this.#reported] = [false, ""];
    this.#ready?.resolve();
    this.#ready = null;
  }

  /** The next call loads the module again, so the worker's backoff decides how often that happens. */
  onNotLoaded(cause: unknown): void {
    const where = runtime() === "Node" ? "" : ` in a child process of ${describeRuntime()}`;
    const problem = `isolated: ${this.#settings.url} cannot be loaded${where} (${reasonOf(cause)})`;
    this.#hasLoadFailed = true;
    if (problem !== this.#reported && (this.#ready === null || this.#waiting.size > 0)) {
      this.#reported = problem;
      warn(`${problem}, so its work is given back without using attempts: fix the module`, WARNING);
    }
    for (const call of this.#waiting) {
      const error = new UnavailableError(`${problem}: fix the module`, { cause });
      call.refuse(Object.defineProperty(error, UNAVAILABLE_CODE, { value: "MODULE_NOT_LOADED" }));
    }
    this.#waiting.clear();
    this.#ready?.reject(
      new QuorateError("CONFIG", GrpcStatus.invalidArgument, `${problem}: fix the module`, { cause }),
    );
    this.#ready = null;
  }

  onIdle(): void {
    this.#dispatch();
  }

  onIdleDeath({ message }: Error): void {
    warn(`isolated: between two calls, ${message}`, WARNING);
  }

  onGone(child: ChildHandle, unstarted: Call | null): void {
    this.#children.delete(child);
    if (unstarted === null) this.#dispatch();
    else this.run(unstarted);
  }

  #dispatch(): void {
    for (const call of this.#waiting) {
      const child = [...this.#children].find(({ state }) => state === "idle");
      if (child === undefined) break;
      call.checkAborted();
      if (this.#waiting.delete(call)) child.run(call);
    }
    const needed = Math.max(this.#waiting.size, this.#ready === null ? 0 : 1);
    const loads = this.#hasLoadFailed ? Math.min(needed, 1) : needed;
    try {
      while (this.#children.size < this.#capacity && this.#count("loading") < loads) {
        this.#children.add(new ChildHandle(this.#settings, this));
      }
    } catch (error) {
      this.onNotLoaded(error);
    }
  }

  #count(state: ChildHandle["state"]): number {
    return [...this.#children].filter((child) => child.state === state).length;
  }
}
