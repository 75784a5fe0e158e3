/** The loads whose callers each make one call after another. The subjects take turns, and the counters are checked at the end. */
import assert from "node:assert/strict";
import { median } from "../median.ts";
import { sample } from "../sample.ts";
import { type CallLoad, isStore, type Keys, type Operation, PEERS, type Plan, type Subject } from "./plan.ts";
import { COSTS, type Costs, PROCESSES, type Running, shareOf, sum } from "./running.ts";

const CALLERS = 64;
/** All processes are calling by then. */
const LEAD_MS = 100;
const COLUMNS = ["per second", "p50 ms", "p99 ms", ...COSTS] as const;

type Run = Costs & Readonly<Record<"per second" | "p50 ms" | "p99 ms", number>>;

interface Shape {
  readonly operation: Operation;
  readonly keys: Keys;
  readonly callers?: 1;
}

export class CallLoads {
  readonly #plan: Plan;
  readonly #shapes: Readonly<Record<CallLoad, Shape>>;
  /** The acknowledged additions to each set of keys. */
  readonly #added = new Map<Running, Map<Keys, number>>();

  constructor(plan: Plan) {
    this.#plan = plan;
    const hot = { prefix: "hot", count: 1, bytes: 100 };
    const many = { prefix: "key", count: plan.keys, bytes: 100 };
    const large = (kB: number): Keys => ({ prefix: `${kB}k`, count: Math.ceil(plan.keys / 10), bytes: 1000 * kB });
    this.#shapes = {
      one: { operation: "add", keys: hot, callers: 1 },
      hot: { operation: "add", keys: hot },
      keys: { operation: "add", keys: many },
      reads: { operation: "read", keys: many },
      "hot-ids": { operation: "addWithId", keys: hot },
      ids: { operation: "addWithId", keys: many },
      "10k": { operation: "add", keys: large(10) },
      "100k": { operation: "add", keys: large(100) },
      transfers: { operation: "transfer", keys: many },
    };
  }

  async warmUp(running: Running): Promise<void> {
    if (this.#plan.warmUpSeconds > 0) await this.#run(running, this.#shapes.keys, this.#plan.warmUpSeconds);
  }

  /** Returns a table with its header. */
  async measure(load: CallLoad, all: readonly Running[]): Promise<(string | number)[][]> {
    const shape = this.#shapes[load];
    const able = all.filter(({ subject }) => supports(subject, shape.operation));
    const runs = new Map<Subject, Run[]>(able.map(({ subject }) => [subject, []]));
    const { rounds, seconds } = this.#plan;
    for (const running of able) await this.#run(running, shape, seconds);
    for (let round = 0; round < rounds; round++) {
      for (const running of round % 2 === 0 ? able : able.toReversed())
        runs.get(running.subject)?.push(await this.#run(running, shape, seconds));
    }
    const medianOf = (subject: Subject, column: keyof Run): number =>
      median(runs.get(subject)?.map((run) => run[column]) ?? []);
    const peers = PEERS.filter((peer) => runs.has(peer));
    const rows = able.map(({ subject }) => [
      subject,
      ...COLUMNS.map((column) => medianOf(subject, column)),
      ...(isStore(subject) ? peers.map((peer) => medianOf(subject, "per second") / medianOf(peer, "per second")) : []),
    ]);
    return [[`${load}, per call`, ...COLUMNS, ...peers.map((peer) => `rate / ${peer}`)], ...rows];
  }

  async check(): Promise<void> {
    for (const [running, added] of this.#added) {
      for (const [keys, expected] of added) {
        const found = sum(await running.ask("sum", (index) => shareOf(keys, index)));
        assert.equal(
          found,
          expected,
          `${running.subject}: the counters ${keys.prefix}* have ${found}, not ${expected}`,
        );
      }
    }
  }

  async #run(running: Running, { operation, keys, callers }: Shape, seconds: number): Promise<Run> {
    const added = this.#added.getOrInsertComputed(running, () => new Map());
    if (!added.has(keys)) await running.ask("addToEach", (index) => shareOf(keys, index));
    const loops = { operation, keys, callers: callers ?? CALLERS / PROCESSES, ms: 1000 * seconds };
    let [count, total, latencies] = [0, 0, [] as number[]];
    const costs = await running.costsOf(async () => {
      const from = Date.now() + LEAD_MS;
      const results = await running.ask("loop", () => ({ ...loops, from }), callers ?? PROCESSES);
      [count, total] = [sum(results.map((each) => each.count)), sum(results.map((each) => each.total))];
      latencies = results.flatMap((each) => each.latencies);
      return total;
    });
    added.set(keys, (added.get(keys) ?? keys.count) + (operation.startsWith("add") ? total : 0));
    const { p50Ms, p99Ms } = sample(latencies, loops.ms);
    return { "per second": count / seconds, "p50 ms": p50Ms, "p99 ms": p99Ms, ...costs };
  }
}

function supports(subject: Subject, operation: Operation): boolean {
  if (operation === "transfer") return isStore(subject);
  return operation !== "addWithId" || subject !== "workerd";
}
