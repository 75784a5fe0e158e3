/**
 * A process dies, stands still, or loses an answer, at each message between it and its store, and at each call of a step: in
 * the end all services have done their share, or none, and each once.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../src/client/api/quorate.ts";
import type { UnknownOutcome } from "../../src/client/connection/testing/memory-faults.ts";
import { type MemoryClient, MemoryWorld } from "../../src/client/connection/testing/memory-world.ts";
import { refused } from "../../src/client/transactions/saga/errors.ts";
import { type SagaPlan, type StepContext, saga } from "../../src/client/transactions/saga/plan.ts";

/** Services that know a step again by its branch: what was undone is not done later. */
class Services {
  readonly stepStates = new Map<string, "done" | "undone">();
  readonly fences = new Map<string, bigint>();
  readonly applyCounts = new Map<string, number>();

  do({ branch, fence }: StepContext<unknown>): void {
    // A call of a former owner that comes late.
    if (fence < (this.fences.get(branch) ?? 0n)) throw refused("another process owns the saga");
    this.fences.set(branch, fence);
    const state = this.stepStates.get(branch);
    if (state === "undone") throw refused("the step was compensated before it arrived");
    if (state === undefined) this.applyCounts.set(branch, (this.applyCounts.get(branch) ?? 0) + 1);
    this.stepStates.set(branch, "done");
  }

  undo({ branch }: StepContext<unknown>): void {
    this.stepStates.set(branch, "undone");
  }
}

/** What befalls a process at a moment. */
type Fault = "dies" | "pauses" | "is cancelled" | UnknownOutcome;

const RETRY = { baseMs: 5, mostMs: 10, attempts: 4 };

interface Outcome {
  /** Moments that there were. */
  readonly points: number;
  readonly state: string;
  /** What whoever cancelled it was told; null: nobody did. */
  readonly cancelled: boolean | null;
}

/** One saga, one fate at the moment `at` of the process that starts it. */
async function runWithFault(at: number, fault: Fault, fails: boolean): Promise<Outcome> {
  const world = new MemoryWorld(at + 1);
  const services = new Services();
  const [first, second] = [world.client(), world.client()];
  let points = 0;
  let isFinished = false;
  let cancelled: boolean | null = null;
  /** By another process. */
  let cancel = (): void => undefined;
  const faultPoint = (): void => {
    if (isFinished || ++points !== at) return;
    if (fault === "is cancelled") cancel();
    else if (fault === "dies") first.process.kill();
    else if (fault === "pauses") {
      first.process.pause();
      world.timeline.at(world.timeline.now + 20_000, () => first.process.resume());
    } else first.store.faults.nextWrites(fault);
  };
  const plan = (client: MemoryClient): SagaPlan<number, unknown> => {
    const maybeInject = client === first ? faultPoint : (): void => undefined;
    const pause = (ms: number): Promise<void> => new Promise((done) => client.store.clock.after(ms, done));
    const step = (name: string) => ({
      run: async (_: number, context: StepContext<unknown>): Promise<string> => {
        maybeInject();
        await pause(1);
        services.do(context);
        maybeInject();
        if (fails && name === "c") throw new Error("no response");
        return name;
      },
      compensate: async (_: number, context: StepContext<unknown>): Promise<void> => {
        maybeInject();
        await pause(1);
        services.undo(context);
        maybeInject();
      },
      retry: RETRY,
      compensateRetry: { ...RETRY, attempts: 10 },
    });
    return saga<number>()
      .step("a", step("a"))
      .parallel({ b: step("b"), c: step("c") })
      .step("d", step("d"));
  };
  const clients = [first, second].map((client) => {
    const q = new Quorate(client.store, { sessionTtlMs: 4_000 });
    return { q, orders: q.sagas.define("order", plan(client)) };
  });
  const [one, two] = clients;
  assert.ok(one !== undefined && two !== undefined);
  // Both follow what there is, and have their sessions.
  await world.advance(200);
  first.store.faults.latencyMs = () => {
    faultPoint();
    return 0.5;
  };
  cancel = () => {
    const cancellation = two.q.sagas.type("order").handle("x").cancel();
    cancellation.then(
      (accepted) => {
        cancelled = accepted;
      },
      (error: { code: string }) => assert.equal(error.code, "SAGA_UNKNOWN"),
    );
  };
  const started = one.orders.start(1, { id: "x" });
  started.catch(() => undefined);
  await world.advance(30_000);
  const handle = two.q.sagas.type<number, unknown>("order").handle("x");
  const result = await world.runUntil(
    handle.result().then(
      () => "done",
      (error: { code: string }) => error.code,
    ),
  );
  isFinished = true;
  // Who stood still goes on, and finds out.
  await world.advance(40_000);
  const description = `${JSON.stringify(fault)} at point ${at}: ${JSON.stringify([...services.stepStates])}`;
  if (result === "SAGA_UNKNOWN") {
    // It died before its start was durable.
    assert.equal(services.stepStates.size, 0, description);
    return { points, state: result, cancelled };
  }
  const { state } = await world.runUntil(handle.status());
  for (const [branch, applyCounts] of services.applyCounts)
    assert.equal(applyCounts, 1, `${branch} ${applyCounts} times, ${description}`);
  const stepStates = [...services.stepStates.values()];
  if (state === "done") {
    assert.equal(stepStates.length, 4, description);
    assert.ok(stepStates.every((one) => one === "done") && !fails, description);
  } else {
    assert.equal(state, "compensated", description);
    assert.ok(
      stepStates.every((one) => one === "undone"),
      description,
    );
  }
  const left = await world.runUntil(two.q.kv.count({ prefix: "saga/order//l/" }));
  assert.equal(left, 0, description);
  return { points, state, cancelled };
}

for (const fault of ["dies", "pauses", "lost", "applied", { lateMs: 3_000 }] as const) {
  for (const fails of [false, true]) {
    const faultName = typeof fault === "string" ? fault : "late";
    test(`${faultName}, at every moment of a saga that is ${fails ? "undone" : "done"}`, async () => {
      const states = new Map<string, number>();
      // At first nothing befalls it.
      for (let at = 0, maxPoints = 0; at <= maxPoints; at++) {
        const { points, state } = await runWithFault(at, fault, fails);
        maxPoints = Math.max(maxPoints, points);
        states.set(state, (states.get(state) ?? 0) + 1);
      }
      const summary = JSON.stringify([...states]);
      assert.ok((states.get(fails ? "compensated" : "done") ?? 0) > 10, summary);
    });
  }
}

test("cancelled at every moment: whoever is told that it is undone sees it undone, and nobody else does", async () => {
  const resultCounts = new Map<boolean | null, number>();
  for (let at = 0, maxPoints = 0; at <= maxPoints; at++) {
    const { points, state, cancelled } = await runWithFault(at, "is cancelled", false);
    maxPoints = Math.max(maxPoints, points);
    assert.equal(state, cancelled === true ? "compensated" : "done", `at point ${at}`);
    resultCounts.set(cancelled, (resultCounts.get(cancelled) ?? 0) + 1);
  }
  assert.ok(
    (resultCounts.get(true) ?? 0) > 10 && (resultCounts.get(false) ?? 0) > 0,
    JSON.stringify([...resultCounts]),
  );
});
