/**
 * Runs many sagas, from fixed seeds, in several processes that crash, pause, lose responses or are closed. In the end,
 * each saga must be either completed or fully compensated, and no step may take effect twice. Set
 * `QUORATE_SEEDS=start:count` to run more seeds.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import { type MemoryClient, MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { SeededRandom } from "../../../src/server/consensus/random.ts";
import { refused } from "../../../src/transactions/saga/errors.ts";
import { type SagaPlan, type StepContext, saga } from "../../../src/transactions/saga/plan.ts";
import type { SagaDefinition } from "../../../src/transactions/saga/sagas.ts";

const PROCESSES = 3;
const SAGAS = 12;
/** How long faults are injected, in virtual milliseconds. */
const FAULT_PHASE_MS = 60_000;
const RETRY = { baseMs: 20, maxMs: 2_000 };

interface Process {
  readonly client: MemoryClient;
  readonly definition: SagaDefinition<number, unknown>;
}

async function runSeed(seed: number): Promise<Map<string, number>> {
  const world = new MemoryWorld(seed);
  const random = new SeededRandom(seed);
  const withProbability = (probability: number): boolean => random.uint32() / 2 ** 32 < probability;
  const below = (limit: number): number => random.uint32() % limit;
  const states = new Map<string, "done" | "undone">();
  const applyCounts = new Map<string, number>();
  let faultsStopped = false;

  const plan = ({ store }: MemoryClient): SagaPlan<number, unknown> => {
    const pause = (ms: number): Promise<void> => new Promise((done) => store.clock.after(ms, done));
    const step = (name: string, undoable = true) => ({
      run: async (n: number, { branch, signal }: StepContext<unknown>): Promise<string> => {
        await pause(below(200));
        // Half of the aborted attempts ignore their signal and continue, so the service must guard against them.
        if (signal.aborted && withProbability(0.5)) throw signal.reason;
        if (states.get(branch) === "undone") throw refused("the step was compensated before it arrived");
        if (n % 4 === 0 && name === "c") throw refused("no");
        if (!states.has(branch)) applyCounts.set(branch, (applyCounts.get(branch) ?? 0) + 1);
        states.set(branch, "done");
        await pause(below(100));
        if (!faultsStopped && withProbability(0.2)) throw new Error("the response was lost");
        return name;
      },
      ...(undoable
        ? {
            compensate: async (_: number, { branch }: StepContext<unknown>): Promise<void> => {
              await pause(below(100));
              if (!faultsStopped && withProbability(0.2)) throw new Error("temporarily unavailable");
              states.set(branch, "undone");
              if (!faultsStopped && withProbability(0.2)) throw new Error("the response was lost");
            },
          }
        : {}),
      retry: { ...RETRY, attempts: undoable ? 6 : 1_000 },
      compensateRetry: { ...RETRY, attempts: 1_000 },
      timeoutMs: 2_000,
    });
    return saga<number>()
      .step("a", step("a"))
      .parallel({ b: step("b"), c: step("c") })
      .pivot()
      .step("d", step("d", false));
  };
  const spawnProcess = (): Process => {
    const client = world.client();
    client.store.faults.latencyMs = () => 0.5 + below(20);
    const q = new Quorate(client.store, { sessionTtlMs: 3_000 });
    return { client, definition: q.sagas.define("order", plan(client), { concurrency: 5 }) };
  };
  /** Injects a random fault into a process, or does nothing in a third of the calls. */
  const injectFault = ({ client, definition }: Process, replace: () => void): void => {
    switch (below(12)) {
      case 0:
        client.process.kill();
        return replace();
      case 1:
      case 2:
        client.process.pause();
        world.timeline.at(world.timeline.now + 500 + below(8_000), () => client.process.resume());
        return;
      case 3:
      case 4:
        client.store.faults.nextWrites(withProbability(0.5) ? "lost" : "applied", { lateMs: below(4_000) });
        return;
      case 5:
        client.store.faults.refuse(below(5_000));
        return;
      case 6:
        client.store.faults.cutWatches();
        return;
      case 7:
        definition.close({ timeoutMs: below(500) }).catch(() => undefined);
        return replace();
      default:
    }
  };
  const processes = Array.from({ length: PROCESSES }, spawnProcess);
  const observer = world.client();
  const q = new Quorate(observer.store, { sessionTtlMs: 30_000 });
  const type = q.sagas.type<number, unknown>("order");
  const started = Array.from({ length: SAGAS }, async (_, n) => {
    await new Promise<void>((done) => observer.store.clock.after(below(FAULT_PHASE_MS / 2), done));
    const starting = withProbability(0.5) ? type : (processes[below(PROCESSES)]?.definition ?? type);
    // The chosen process may already be dead, so the observer starts the saga again with the same ID.
    await Promise.race([
      starting.start(n, { id: `s${n}` }).catch(() => undefined),
      new Promise<void>((done) => observer.store.clock.after(10_000, done)),
    ]);
    await type.start(n, { id: `s${n}` });
    if (withProbability(0.3)) await type.handle(`s${n}`).cancel();
  });
  for (let elapsedMs = 0; elapsedMs < FAULT_PHASE_MS;) {
    const ms = 200 + below(3_000);
    await world.advance(ms);
    elapsedMs += ms;
    const at = below(PROCESSES);
    const victim = processes[at];
    if (victim === undefined) continue;
    injectFault(victim, () => {
      processes[at] = spawnProcess();
    });
  }
  faultsStopped = true;
  await world.runUntil(Promise.all(started));
  const finalStates = new Map<string, number>();
  for (let n = 0; n < SAGAS; n++) {
    const handle = type.handle(`s${n}`);
    await world.runUntil(handle.result().catch(() => undefined));
    const { state } = await world.runUntil(handle.status());
    finalStates.set(state, (finalStates.get(state) ?? 0) + 1);
  }
  await world.advance(20_000);
  for (let n = 0; n < SAGAS; n++) {
    const { state, startedAt } = await world.runUntil(type.handle(`s${n}`).status());
    const stepStates = ["a", "b", "c", "d"].map((name) => states.get(`saga/order/s${n}@${startedAt}/${name}`));
    const description = `seed ${seed}, s${n} is ${state}: ${stepStates.join(" ")}`;
    if (state === "done") assert.deepEqual(stepStates, ["done", "done", "done", "done"], description);
    else {
      assert.equal(state, "compensated", description);
      assert.ok(!stepStates.includes("done"), description);
    }
  }
  for (const [branch, count] of applyCounts) assert.equal(count, 1, `seed ${seed}: ${branch} was done ${count} times`);
  assert.equal(
    await world.runUntil(q.kv.count({ prefix: "saga/order//l/" })),
    0,
    `seed ${seed}: keys of unfinished sagas remain`,
  );
  return finalStates;
}

const [first = 1, count = 12] = (process.env["QUORATE_SEEDS"] ?? "")
  .split(":")
  .flatMap((part) => (part === "" ? [] : [Number(part)]));

test("every saga is completed or fully compensated under random process faults", async () => {
  const finalStates = new Map<string, number>();
  for (let seed = first; seed < first + count; seed++) {
    for (const [state, times] of await runSeed(seed)) finalStates.set(state, (finalStates.get(state) ?? 0) + times);
  }
  assert.ok(
    (finalStates.get("done") ?? 0) > 0 && (finalStates.get("compensated") ?? 0) > 0,
    JSON.stringify([...finalStates]),
  );
});
