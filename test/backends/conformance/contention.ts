/** The contention harness, in which eight processes contend for locks while the caller injects faults. */
import assert from "node:assert/strict";
import { eventually } from "../../support/eventually.ts";
import { ChildClient } from "./child-client.ts";
import type { Address } from "./fixture.ts";
import { type HoldRecord, monotonicMicros, violations } from "./history.ts";
import { LIMIT } from "./steps.ts";

const PROCESSES = 8;
/** How many times each process must acquire each lock between two faults. */
const ROUNDS = 3;

export interface ContentionOptions extends Address {
  /** The module that exports `connect`. */
  readonly module: URL;
  /** The names of the locks that each process contends for concurrently. By default there is a single lock. */
  readonly names?: readonly string[];
  /**
   * The faults to inject, in order. Every process must acquire every lock before the first fault and after each one.
   */
  readonly faults: readonly (() => unknown)[];
  /** The time limit, on an idle machine, for every process to acquire every lock. Default 30 s. */
  readonly progressWithinMs?: number;
}

/** Throws if holds overlap, a fencing token does not increase, or a process fails or stops making progress. */
export async function contend(settings: ContentionOptions): Promise<{ acquisitions: number }> {
  const { module, url, names = ["contended"], faults, progressWithinMs = 30_000 } = settings;
  const options = { connectTimeoutMs: LIMIT.timeoutMs, ...settings.options };
  await using children = new AsyncDisposableStack();
  const errors: unknown[] = [];
  const histories = Array.from({ length: PROCESSES }, () => {
    const child = children.use(new ChildClient<HoldRecord>("contender", module, { url, options }, names));
    const history: HoldRecord[] = [];
    collect(child, history).catch((error: unknown) => errors.push(error));
    return history;
  });

  const checkProgress = async (when: string): Promise<void> => {
    const since = monotonicMicros();
    const isStuck = (history: HoldRecord[]): boolean =>
      names.some((name) => history.filter((hold) => hold.name === name && hold.from > since).length < ROUNDS);
    const check = (): void => {
      const stuck = histories.filter(isStuck).length;
      assert.ok(stuck === 0 || errors.length > 0, `${stuck} processes are still waiting`);
    };
    await eventually(`progress ${when}`, check, { withinMs: progressWithinMs });
    assert.ifError(errors[0]);
    const found = violations(histories.flat());
    assert.ok(found.length === 0, `${found.length} violations ${when}:\n${found.slice(0, 10).join("\n")}`);
  };

  await checkProgress("before the first fault");
  for (const [index, fault] of faults.entries()) {
    await fault();
    await checkProgress(`after fault ${index + 1}`);
  }
  return { acquisitions: histories.flat().length };
}

async function collect(child: ChildClient<HoldRecord>, history: HoldRecord[]): Promise<never> {
  for (;;) history.push(await child.next());
}
