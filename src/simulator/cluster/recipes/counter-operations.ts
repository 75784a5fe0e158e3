/** Workload operations for counters, atomic values, ID generators, barriers and latches. */

import type { CallOptions } from "../../../client/connection/store.ts";
import type { CounterOptions } from "../../../client/coordination/interfaces.ts";
import { namePrefix } from "../../../client/kv/names.ts";
import { QuorateError } from "../../../errors.ts";
import type { ClientContext, Operation } from "./client-context.ts";
import type { Change } from "./history.ts";
import { outcomeOfError } from "./write-outcome.ts";

/** Each `add` increments its own digit in this base, so the sum shows which calls were applied and how often. */
export const BASE = 4n;
const BLOCK_SIZE = 4;
const LATCH_COUNT = 3;
/** The maximum number of changes per key in one run, because the value grows with each change. */
const MAX_CHANGES = 150;

export const useCounter: Operation = (ctx) => {
  const name = ctx.name("c");
  return add(ctx, name, ctx.quorate.counter(name, nextOptions(ctx)));
};

/** Adds concurrently to a counter. Uses the same counter names as `useCounter`. */
export const useCounterConcurrently: Operation = async (ctx) => {
  const name = ctx.name("c");
  const counter = ctx.quorate.counter(name, nextOptions(ctx));
  await Promise.all(Array.from({ length: 1 + ctx.random.below(4) }, () => add(ctx, name, counter)));
};

/** Converts counters in both directions. Most calls ask for no layout, and so use the one that they find. */
function nextOptions(ctx: ClientContext): CounterOptions {
  const step = ctx.shared.nextNumber("counter layout") % 20;
  if (step === 19) return { layout: "single" };
  return step >= 6 && step < 12 ? { layout: "per-writer" } : {};
}

interface AddableCounter {
  add(delta: bigint, options?: CallOptions): Promise<bigint>;
}

async function add(ctx: ClientContext, name: string, counter: AddableCounter): Promise<void> {
  await recordChange(ctx, `${namePrefix("counter", name)}value`, async (sequence) =>
    (await counter.add(BASE ** BigInt(sequence), ctx.callOptions())).toString(),
  );
}

export const useAtomicValue: Operation = async (ctx) => {
  const name = ctx.name("v");
  const value = ctx.quorate.atomicValue(name);
  await recordChange(ctx, `${namePrefix("value", name)}value`, async (sequence) => {
    const append = (text: string | null): string => `${text ?? ""}${sequence},`;
    if (ctx.random.bernoulli(0.6)) {
      let written = "";
      await value.update((text) => {
        written = append(text);
        return written;
      }, ctx.callOptions());
      return written;
    }
    const { value: current, revision } = await value.get(ctx.callOptions());
    const wanted = append(current);
    const set = await value.compareAndSet(revision, wanted, ctx.callOptions());
    return set === null ? null : wanted;
  });
};

/**
 * Applies one change and records its outcome. After `MAX_CHANGES` changes to the key, only records a refusal.
 *
 * @param apply returns the value that it wrote, or null if it changed nothing
 */
async function recordChange(
  ctx: ClientContext,
  key: string,
  apply: (sequence: number) => Promise<string | null>,
): Promise<void> {
  const { recorder, incarnation } = ctx;
  const record: Change = recorder.change(incarnation, key);
  if (record.sequence >= MAX_CHANGES) return recorder.changed(record, "refused");
  try {
    const reported = await apply(record.sequence);
    recorder.changed(record, reported === null ? "refused" : "acknowledged", reported);
  } catch (error) {
    // `exactly-once-key.ts` guarantees that only OUTCOME_UNKNOWN leaves the result in doubt.
    recorder.changed(record, outcomeOfError(error));
    throw error;
  }
}

export const useIds: Operation = async (ctx) => {
  const { quorate, recorder, incarnation } = ctx;
  const blocks = ctx.random.bernoulli(0.5);
  const name = ctx.name(blocks ? "block" : "flake");
  const ids = ctx.cached(`ids ${name}`, () =>
    blocks ? quorate.blockIds(name, { blockSize: BLOCK_SIZE }) : quorate.snowflakeIds(name),
  );
  for (let left = 1 + ctx.random.below(6); left > 0; left--) {
    recorder.ids.push({ source: name, program: incarnation.name, id: await ids.next(ctx.callOptions()) });
  }
};

export const useBarrier: Operation = async (ctx) => {
  const name = ctx.name("b");
  const { recorder, incarnation } = ctx;
  const barrier = ctx.quorate.barrier(name);
  if (ctx.shared.faultsEnded) await barrier.open(ctx.callOptions());
  else if (ctx.random.bernoulli(0.3)) {
    await barrier.close(ctx.callOptions());
    return;
  } else if (ctx.random.bernoulli(0.4)) {
    await barrier.open(ctx.callOptions());
    return;
  }
  const began = recorder.timestamp();
  await barrier.wait(ctx.shared.faultsEnded ? ctx.callOptions() : ctx.callOptionsWithTimeout());
  const key = `${namePrefix("barrier", name)}closed`;
  recorder.waits.push({ program: incarnation.name, key, openWith: null, began, passed: recorder.timestamp() });
};

export const useLatch: Operation = async (ctx) => {
  const name = `latch${Math.floor(ctx.shared.nextNumber("latch") / LATCH_COUNT)}`;
  const { recorder, incarnation } = ctx;
  const latch = ctx.quorate.latch(name);
  await latch.set(LATCH_COUNT, ctx.callOptions()).catch((error: unknown) => {
    // MISMATCH means that another client has already counted the latch down.
    if (!(error instanceof QuorateError) || error.code !== "MISMATCH") throw error;
  });
  await latch.countDown(ctx.callOptions());
  const began = recorder.timestamp();
  await latch.wait(ctx.callOptionsWithTimeout());
  const key = `${namePrefix("latch", name)}count`;
  recorder.waits.push({ program: incarnation.name, key, openWith: "0", began, passed: recorder.timestamp() });
};

export const PARTIES = 2;

export const useDoubleBarrier: Operation = async (ctx) => {
  const name = "d";
  const { recorder, incarnation } = ctx;
  const part = await ctx.quorate.doubleBarrier(name, { parties: PARTIES }).enter(ctx.callOptions());
  const resource = `double barrier ${name}`;
  const limit = Number.POSITIVE_INFINITY;
  recorder.granted(incarnation, part, { resource, waitQueue: null, weight: 1, limit, shares: true, ordered: false });
  await ctx.sleep(ctx.shared.plan.holdMs);
  await part.leave(ctx.callOptions());
};
