/**
 * Runs a worker's background checks. Checks with the same name run one at a time, and notifications that arrive during
 * a check cause one more. A failed check is repeated with backoff, and a lasting failure is reported as a warning.
 */
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { Backoff } from "../../connection/backoff.ts";
import { reasonOf } from "../../context/error-message.ts";
import { hasCode, OperationContext } from "../../context/operation-context.ts";
import { isPermanentError } from "./errors.ts";
import type { TaskTypeContext } from "./type-context.ts";

/** Resolves with true if the check should run again immediately. */
export type Check = (name: string, ctx: OperationContext) => Promise<boolean>;

const WARN_AFTER_MS = 10_000;

export class CheckLoop {
  readonly #typeContext: TaskTypeContext;
  readonly #action: string;
  readonly #check: Check;
  readonly #closing = new AbortController();
  /** The running checks. The value is true if the check must run again. */
  readonly #running = new Map<string, boolean>();

  /** @param action completes the warning "its worker cannot ..." */
  constructor(typeContext: TaskTypeContext, action: string, check: Check) {
    this.#typeContext = typeContext;
    this.#action = action;
    this.#check = check;
  }

  notify(name: string): void {
    if (this.#closing.signal.aborted) return;
    const isRunning = this.#running.has(name);
    this.#running.set(name, true);
    if (!isRunning) void this.#run(name);
  }

  close(): void {
    this.#closing.abort();
  }

  async #run(name: string): Promise<void> {
    const { clock, random } = this.#typeContext.store;
    using ctx = new OperationContext(clock, { signal: this.#closing.signal });
    const backoff = new Backoff(random, 50, 5_000);
    let healthyAt = clock.now();
    try {
      while (!ctx.isDone && this.#running.get(name) === true) {
        this.#running.set(name, false);
        try {
          if (await this.#check(name, ctx)) this.#running.set(name, true);
          backoff.reset();
          healthyAt = clock.now();
        } catch (error) {
          if (ctx.isDone || hasCode(error, "CLOSED")) return;
          if (isPermanentError(error)) return this.#warn(error, "fix the cause and restart the worker");
          if (clock.now() - healthyAt >= WARN_AFTER_MS) this.#warn(error, "it keeps retrying");
          this.#running.set(name, true);
          await ctx.sleep(backoff.next()).catch(() => undefined);
        }
      }
    } finally {
      this.#running.delete(name);
    }
  }

  #warn(error: unknown, advice: string): void {
    const subject = `task ${JSON.stringify(this.#typeContext.type)}: its worker cannot ${this.#action}`;
    warnOnce(`${subject}: ${reasonOf(error)}; ${advice}`, "QUORATE_WORKER_STALLED", `${subject} ${advice}`);
  }
}
