/**
 * Checks with a HEAD request that an endpoint is up, before a task is sent.
 *
 * A proxy's rate limit counts that request too, and may then refuse every task. So once the responses indicate a limit, a
 * recent response replaces the probe, and a task waits for a moment after a probe.
 *
 * A worker may try many tasks during an outage, to find those for other endpoints. Once an outage is established, they get
 * the last probe's failure, so that they neither flood the endpoint nor occupy the worker while a probe times out.
 *
 * A round-robin proxy with two instances sends each task to the instance that did not get its probe. So after every second
 * failure of a task, one more request shifts the rotation. Doing that after each failure would cause the same with three.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Exchange } from "./exchange.ts";
import type { HttpHandlerOptions } from "./options.ts";

/** How long a rate limit is assumed after its last sign. */
const LIMIT_MS = 3_600_000;
/** How long a response shows that a limited endpoint is up. */
const FRESH_MS = 2_000;
const SHORT_PAUSE_MS = 250;
/** Enough for a limit of one request a second. */
const LONG_PAUSE_MS = 1_100;
/** An outage is established after this many failed probes in a row, or one that took longer than `MAX_WAIT_MS`. */
const MAX_FAILURES = 8;
/** Below the second after which a worker takes a running task for its recovery. */
const MAX_WAIT_MS = 750;
/** Below the worker's shortest backoff, so that each of its rounds sends a probe. */
const REUSE_MS = 150;
const MAX_FAILING_TASKS = 10_000;

export interface ProbeParts {
  readonly mode: NonNullable<HttpHandlerOptions["probe"]>;
  readonly maxPauseMs: number;
  readonly send: () => Promise<Exchange>;
  readonly meansDown: (status: number) => boolean;
}

export class Probe {
  readonly #parts: ProbeParts;
  /** How many requests in a row have failed, by task. */
  readonly #taskFailures = new Map<string, number>();
  #inFlight: Promise<Exchange | null> | null = null;
  /** When the endpoint last responded to a task. Null after a failure. */
  #upAt: number | null = Number.NEGATIVE_INFINITY;
  #limit = { pauseMs: 0, until: 0 };
  #followsProbe = false;
  /** How many probes in a row were followed by a 429 or 503. */
  #rejections = 0;
  #failures = 0;
  #outage: { readonly failed: Exchange; readonly at: number } | null = null;

  constructor(parts: ProbeParts) {
    this.#parts = parts;
  }

  /** Returns the failed probe, or null if the task may be sent. Concurrent tasks share one request. */
  async check(taskId: string): Promise<Exchange | null> {
    if (!this.#isNeeded) return null;
    if (this.#outage !== null && performance.now() - this.#outage.at < REUSE_MS) return this.#outage.failed;
    if (this.#inFlight === null) {
      const failures = this.#taskFailures.get(taskId);
      const shiftsRotation = failures !== undefined && failures % 2 === 0;
      const probe = this.#run(shiftsRotation).finally(() => (this.#inFlight = null));
      this.#inFlight = this.#outage === null ? probe : this.#waitBriefly(probe);
    }
    return await this.#inFlight;
  }

  /** Takes the result of a task's own request. */
  observe(result: Exchange, taskId: string): void {
    if (this.#isDown(result)) this.#countFailure(taskId);
    else this.#taskFailures.delete(taskId);
    this.#upAt = this.#isDown(result) ? null : performance.now();
    if (!this.#followsProbe) return;
    this.#followsProbe = false;
    const status = result.kind === "reply" ? result.status : 0;
    this.#rejections = status === 429 || status === 503 ? this.#rejections + 1 : 0;
    // A single 429 costs no attempt, and often concerns only its task.
    const signs = status === 429 ? this.#rejections - 1 : this.#rejections;
    if (signs > 0) this.#assumeLimit(signs === 1 ? SHORT_PAUSE_MS : LONG_PAUSE_MS);
  }

  get #isNeeded(): boolean {
    if (this.#upAt === null) return true;
    if (this.#parts.mode === "afterFailure") return false;
    return this.#pauseMs === 0 || performance.now() - this.#upAt > FRESH_MS;
  }

  get #pauseMs(): number {
    return performance.now() < this.#limit.until ? this.#limit.pauseMs : 0;
  }

  #countFailure(taskId: string): void {
    this.#taskFailures.set(taskId, (this.#taskFailures.get(taskId) ?? 0) + 1);
    const [oldest = taskId] = this.#taskFailures.keys();
    if (this.#taskFailures.size > MAX_FAILING_TASKS) this.#taskFailures.delete(oldest);
  }

  async #waitBriefly(probe: Promise<Exchange | null>): Promise<Exchange | null> {
    await Promise.race([probe, sleep(MAX_WAIT_MS, undefined, { ref: false })]);
    return this.#outage?.failed ?? (await probe);
  }

  async #run(shiftsRotation: boolean): Promise<Exchange | null> {
    const startedAt = performance.now();
    const result = await this.#parts.send();
    if (this.#isDown(result)) {
      const at = performance.now();
      if (++this.#failures >= MAX_FAILURES || at - startedAt > MAX_WAIT_MS) this.#outage = { failed: result, at };
      return result;
    }
    [this.#failures, this.#outage] = [0, null];
    if (result.kind === "reply" && result.status === 429) this.#assumeLimit(SHORT_PAUSE_MS);
    if (shiftsRotation) await Promise.race([this.#parts.send(), sleep(MAX_WAIT_MS, undefined, { ref: false })]);
    if (this.#pauseMs > 0) await sleep(Math.min(this.#pauseMs, this.#parts.maxPauseMs));
    this.#followsProbe = true;
    return null;
  }

  #isDown(result: Exchange): boolean {
    return result.kind !== "reply" || this.#parts.meansDown(result.status);
  }

  #assumeLimit(pauseMs: number): void {
    if (this.#parts.mode === "always") return;
    this.#limit = { pauseMs: Math.max(pauseMs, this.#pauseMs), until: performance.now() + LIMIT_MS };
  }
}
