/** One writer's share of a counter, stored as `{"v":1,"number":3,"total":"12"}`. */
import type { RecordFormat } from "./layout.ts";

export interface CounterRecord {
  /** How many additions the total includes. */
  readonly number: number;
  readonly total: bigint;
}

const STORED = /^\{"v":1,"number":(\d{1,15}),"total":"(-?\d+)"\}$/;

export const COUNTER_RECORD: RecordFormat<CounterRecord> = {
  decode(value) {
    const [, number, total] = STORED.exec(value) ?? [];
    return total === undefined ? null : { number: Number(number), total: BigInt(total) };
  },
  encode: ({ number, total }) => JSON.stringify({ v: 1, number, total: String(total) }),
  // Totals differ at one number only if a process was cloned with its memory. The sites must still agree.
  merge: (a, b) => (a.number > b.number || (a.number === b.number && a.total > b.total) ? a : b),
};
