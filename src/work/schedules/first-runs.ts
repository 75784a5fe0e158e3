/** Warns if the first run after `put()` finds no scheduler or no worker. Later runs cost this client no request. */
import type { Store } from "../../client/connection/store.ts";
import type { OperationContext } from "../../client/context/operation-context.ts";
import { monitorWait, type WaitCause } from "../../client/context/stuck-waits.ts";
import { namePrefix } from "../../client/kv/names.ts";
import { rangeRequest } from "../../client/kv/requests.ts";
import { unservedCause } from "../handlers/wait-causes.ts";
import { Layout } from "../storage/layout.ts";
import { PAUSED_AT } from "./bounds.ts";
import { keyOf, tryDecodeSchedule } from "./stored-schedule.ts";

const MAX_MONITORED = 100;

export class FirstRuns {
  readonly #store: Store;
  /** By schedule name, least recently put first. */
  readonly #monitors = new Map<string, Disposable>();

  constructor(store: Store) {
    this.#store = store;
  }

  /** @param dueAt the schedule's next due time in Unix milliseconds */
  expect(name: string, dueAt: number | null): void {
    this.forget(name);
    if (dueAt === null) return;
    const [oldest = ""] = this.#monitors.keys();
    if (this.#monitors.size === MAX_MONITORED) this.forget(oldest);
    const diagnose = async (ctx: OperationContext): Promise<WaitCause | null> => {
      const cause = await this.#findCause(name, dueAt, ctx);
      if (cause === null) monitor[Symbol.dispose]();
      return cause;
    };
    const monitor = monitorWait(this.#store, "schedules", diagnose, Math.max(0, dueAt - this.#store.clock.wallClock()));
    this.#monitors.set(name, monitor);
  }

  forget(name: string): void {
    this.#monitors.get(name)?.[Symbol.dispose]();
    this.#monitors.delete(name);
  }

  async #findCause(name: string, dueAt: number, ctx: OperationContext): Promise<WaitCause | null> {
    const store = this.#store;
    const [kv] = (await store.range(rangeRequest(keyOf(name)), ctx.callOptions())).kvs;
    const stored = kv === undefined ? null : tryDecodeSchedule(kv);
    if (stored === null || stored[PAUSED_AT] !== undefined) return null;
    const problem = `schedule ${JSON.stringify(name)} was due at ${new Date(dueAt).toISOString()}`;
    if (stored.next === dueAt) {
      const message = `${problem}, but no scheduler has submitted its task: call q.schedules.run() in at least one process`;
      return { code: "QUORATE_NO_SCHEDULER", subject: "schedules", message };
    }
    // The scheduler reports these as `QUORATE_SCHEDULE_BLOCKED`.
    if (stored.overlap === "skip") return null;
    const layout = new Layout(namePrefix("task", stored.task), 1);
    return await unservedCause({ store, layout }, `task type ${JSON.stringify(stored.task)}`, problem, ctx);
  }
}
