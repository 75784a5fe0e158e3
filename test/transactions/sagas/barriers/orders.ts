/** Calls a service in every order in which a network may deliver the calls, and checks the outcome of each. */
import assert from "node:assert/strict";
import type { BarrierResult } from "../../../../src/transactions/tcc/barrier.ts";

export interface Service {
  /** Adds `by` to the sum under the service's barrier. The result carries the new sum. */
  call(key: string, by: number): Promise<BarrierResult<number>>;
  sum(): Promise<number>;
}

type Call = "try" | "confirm" | "cancel" | "run" | "compensate";

const DELTAS: Readonly<Record<Call, number>> = { try: 1, confirm: 100, cancel: -1, run: 10, compensate: -10 };
const UNDOES: Readonly<Partial<Record<Call, Call>>> = { cancel: "try", compensate: "run" };

/** Yields all sequences of up to `maxLength` calls. */
function* sequences(calls: readonly Call[], maxLength: number): Generator<readonly Call[]> {
  yield [];
  if (maxLength === 0) return;
  for (const call of calls) for (const rest of sequences(calls, maxLength - 1)) yield [call, ...rest];
}

/** Returns the outcome that a call must have, given the earlier calls. */
function expected(call: Call, before: readonly Call[]): "done" | "duplicate" | "empty" | "refused" {
  const undoes = UNDOES[call];
  const undoneBy = Object.entries(UNDOES).find(([, origin]) => origin === call)?.[0] as Call | undefined;
  const first = before.indexOf(call);
  if (undoes !== undefined) {
    const firstTry = before.indexOf(undoes);
    const firstUndo = first < 0 ? before.length : first;
    if (firstTry < 0 || firstTry > firstUndo) return "empty";
    return first < 0 ? "done" : "duplicate";
  }
  if (undoneBy !== undefined && before.includes(undoneBy)) return "refused";
  return first < 0 ? "done" : "duplicate";
}

let branches = 0;

/**
 * Checks every sequence of up to four calls from each of try/cancel, run/compensate and try/confirm. Then checks
 * concurrent pairs of try and cancel calls.
 */
export async function checkEveryOrder(service: Service): Promise<void> {
  const kinds: readonly (readonly Call[])[] = [
    ["try", "cancel"],
    ["run", "compensate"],
    ["try", "confirm"],
  ];
  for (const calls of kinds) {
    for (const order of sequences(calls, 4)) {
      const branch = `tcc/test/${++branches}/stock`;
      let sum = await service.sum();
      const results = new Map<Call, number>();
      for (const [at, call] of order.entries()) {
        const description = `${order.slice(0, at).join(", ")}, then ${call}`;
        const wanted = expected(call, order.slice(0, at));
        const outcome = await service
          .call(`${branch}/${call}`, DELTAS[call])
          .catch((error: { code: string }) => error.code);
        if (typeof outcome === "string") {
          assert.deepEqual([outcome, wanted], ["STEP_REFUSED", "refused"], description);
          continue;
        }
        assert.equal(outcome.did, wanted, description);
        if (outcome.did === "done") {
          sum += DELTAS[call];
          results.set(call, sum);
        }
        if (outcome.did !== "empty") assert.equal(outcome.result, results.get(call), description);
        assert.equal(await service.sum(), sum, description);
      }
    }
  }
  for (const pair of [
    ["try", "try"],
    ["try", "cancel"],
    ["cancel", "try"],
    ["cancel", "cancel"],
  ] as const) {
    const branch = `tcc/test/${++branches}/stock`;
    const before = await service.sum();
    const call = (one: Call): Promise<string> =>
      service.call(`${branch}/${one}`, DELTAS[one]).then(
        ({ did }) => did,
        (error: { code: string }) => error.code,
      );
    await Promise.all(pair.map(call));
    // Whichever call won the race, another cancel undoes the try if it took effect.
    await call("cancel");
    assert.equal(await service.sum(), before, `${pair.join(" and ")} concurrently`);
    assert.equal(await call("try"), (await call("try")) === "duplicate" ? "duplicate" : "STEP_REFUSED");
    assert.equal(await service.sum(), before);
  }
}
