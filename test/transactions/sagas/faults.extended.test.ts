/**
 * Injects a crash, a pause or a lost response at every message between a process and its store, and at every step call.
 * In the end, either all services have applied their step exactly once, or none of the steps remains in effect.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Quorate } from "../../../src/api/quorate.ts";
import type { UnknownOutcome } from "../../../src/client/connection/testing/memory-faults.ts";
import { type MemoryClient, MemoryWorld } from "../../../src/client/connection/testing/memory-world.ts";
import { refused } from "../../../src/transactions/saga/errors.ts";
import { type SagaPlan, type StepContext, saga } from "../../../src/transactions/saga/plan.ts";

/** Idempotent services that identify a step by its branch. A step that was already compensated is refused. */
class Services {
  readonly stepStates = new Map<string, "done" | "undone">();
  readonly fences = new Map<string, bigint>();
  readonly applyCounts = new Map<string, number>();

  do({ branch, fence }: StepContext<unknown>): void {
    // Refuses a delayed call from a previous owner of the saga.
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

/** A fault that is injected into a process. */
type Fault = "dies" | "pauses" | "is cancelled" | UnknownOutcome;

const RETRY = { baseMs: 5, maxMs: 10, attempts: 4 };

interface Outcome {
  /** The number of fault injection points that the run passed. */
  readonly points: number;
  readonly state: string;
  /** The result of `cancel()`, or null if it was not called or the saga did not exist yet. */
  readonly cancelled: boolean | null;
}

/** Runs one saga. At injection point number `at`, injects `fault` into the process that starts the saga. */
async function runWithFault(at: number, fault: Fault, fails: boolean): Promise<Outcome> {
  const world = new MemoryWorld(at + 1);
  const services = new Services();
  const [first, second] = [world.client(), world.client()];
  let points = 0;
  let isFinished = false;
  let cancelled: boolean | null = null;
  /** Cancels the saga from the other process. */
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
  // Lets both clients start their watches and create their sessions.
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
  // Lets a paused process resume and notice that it has lost the saga.
  await world.advance(40_000);
  const description = `${JSON.stringify(fault)} at point ${at}: ${JSON.stringify([...services.stepStates])}`;
  if (result === "SAGA_UNKNOWN") {
    // The process died before the start of the saga was durable.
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
    test(`a saga takes effect fully or not at all after a fault at any point, and more than 10 of the runs end with the saga ${fails ? "undone" : "done"} (fault: ${faultName})`, async () => {
      const states = new Map<string, number>();
      // The first run (`at` = 0) injects no fault and counts the injection points.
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

test("a saga that is cancelled at any point is compensated if and only if cancel() returns true", async () => {
  const resultCounts = new Map<boolean | null, number>();
  for (let at = 0, maxPoints = 0; at <= maxPoints; at++) {
    const { points, state, cancelled } = await runWithFault(at, "is cancelled", false);
    maxPoints = Math.max(maxPoints, points);
    assert.equal(
      state,
      cancelled === true ? "compensated" : "done",
      `wrong final state after cancel() at injection point ${at}`,
    );
    resultCounts.set(cancelled, (resultCounts.get(cancelled) ?? 0) + 1);
  }
  assert.ok(
    (resultCounts.get(true) ?? 0) > 10 && (resultCounts.get(false) ?? 0) > 0,
    JSON.stringify([...resultCounts]),
  );
});
