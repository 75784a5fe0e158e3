/** The loads that run once, on Quorate alone. Each runs at a tenth of its size too, which shows whether its cost per item grows. */
import assert from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import type { Keys, ScaleLoad } from "./plan.ts";
import { COSTS, type Running, shareOf, sum } from "./running.ts";

const SIZES: Readonly<Record<ScaleLoad, number>> = {
  alarms: 100_000,
  watchers: 10_000,
  audience: 10_000,
  million: 1_000_000,
};
const AUDIENCE_CHANGES = 10;

export class ScaleLoads {
  readonly #running: Running;
  readonly #rows: (string | number)[][] = [];
  /** How long the last run took to set one alarm. It decides how far ahead the next run's alarms are due. */
  #msPerAlarm = 0;

  constructor(running: Running) {
    this.#running = running;
  }

  static header(load: ScaleLoad): string[] {
    return [`${load}, per item`, "items", "seconds", "per second", ...COSTS, "heap MiB"];
  }

  async measure(load: ScaleLoad, scale: number): Promise<(string | number)[][]> {
    for (const share of [0.01, 0.1, 1]) {
      await this[load]({ prefix: `${load}-${share}-`, count: Math.ceil(SIZES[load] * scale * share), bytes: 100 });
      // The first run is the warm-up.
      if (share === 0.01) this.#rows.length = 0;
    }
    return this.#rows;
  }

  async alarms(keys: Keys): Promise<void> {
    const running = this.#running;
    const at = Date.now() + keys.count * this.#msPerAlarm;
    const set = (): Promise<unknown> => running.ask("setAlarms", (index) => ({ ...shareOf(keys, index), at }));
    this.#msPerAlarm = (await this.#time("set", keys.count, set)) / keys.count;
    await running.ask("startWorker");
    await delay(Math.max(0, at - Date.now()));
    await this.#time("run", keys.count, async () => {
      for (let fired = 0; fired < keys.count;) fired = sum(await running.ask("fired"));
    });
    await running.ask("stopWorker");
    assert.deepEqual(await running.ask("list", () => ({ ...keys, type: "timer" as const }), 1), [keys.count]);
  }

  watchers(keys: Keys): Promise<void> {
    return this.#watch(keys, keys.count, 1);
  }

  audience(keys: Keys): Promise<void> {
    return this.#watch(keys, 1, AUDIENCE_CHANGES);
  }

  async million(keys: Keys): Promise<void> {
    const running = this.#running;
    await this.#time("create", keys.count, () => running.ask("addToEach", () => shareOf(keys, 0, 1), 1));
    await this.#time("list", keys.count, async () => {
      assert.deepEqual(await running.ask("list", () => ({ ...keys, type: "counter" as const }), 1), [keys.count]);
    });
  }

  async #watch(watches: Keys, keyCount: number, changes: number): Promise<void> {
    const [running, keys] = [this.#running, { ...watches, count: keyCount }];
    await running.ask("addToEach", (index) => shareOf(keys, index));
    await this.#time("open", watches.count, () =>
      running.ask("watch", (index) => ({ ...shareOf(watches, index), keyCount })),
    );
    await this.#time("notify", watches.count * changes, async () => {
      for (let change = 1; change <= changes; change++)
        await running.ask("notify", (index) => ({ ...shareOf(keys, index), expected: 1 + change }));
    });
    await this.#time("close", watches.count, () => running.ask("unwatch"));
  }

  /** Adds a row, and returns the milliseconds. */
  async #time(phase: string, items: number, run: () => Promise<unknown>): Promise<number> {
    const running = this.#running;
    let ms = 0;
    const costs = await running.costsOf(async () => {
      const from = performance.now();
      await run();
      ms = performance.now() - from;
      return items;
    });
    const heapMiB = Math.max(...(await running.ask("heapBytes"))) / 2 ** 20;
    const figures = [ms / 1000, (1000 * items) / ms, ...COSTS.map((cost) => costs[cost]), heapMiB];
    this.#rows.push([`${running.subject} ${phase}`, items.toLocaleString("en-US"), ...figures]);
    return ms;
  }
}
