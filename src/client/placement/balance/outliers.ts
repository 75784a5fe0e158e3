import { ignoringFalsy, nested, olderNameOf, type Rule } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { throwInvalidArgument } from "../placement.ts";

/** Options for outlier detection, which temporarily ejects failing instances. */
export interface OutlierOptions {
  /** Consecutive failures before an instance is ejected. Default 5. */
  readonly failures?: number;
  /** Ejection time, multiplied by the number of recent ejections. Default 10,000 ms. */
  readonly baseMs?: number;
  /** Maximum ejection time. Default 300,000 ms. */
  readonly maxMs?: number;
  /** Older name of `maxMs`. */
  readonly mostMs?: number;
  /** Maximum fraction of instances ejected at once; the count is rounded down. Default 0.5. */
  readonly mostPart?: number;
}

const BASE_MS = 10_000;
const MAX_MS = 300_000;

const OUTLIERS = nested<OutlierOptions>({
  failures: is.integer(1),
  baseMs: is.positiveLimit,
  maxMs: is.positiveLimit,
  mostMs: olderNameOf("maxMs"),
  mostPart: is.number(0, 1),
});

/** Also checks `maxMs` against `baseMs`, here where the error can still use the caller's name for it. */
export const outlierOptions: Rule = ignoringFalsy((value, call, name) => {
  const options = OUTLIERS(value, call, name);
  const { baseMs = BASE_MS, maxMs = MAX_MS } = options as OutlierOptions;
  const given = (value as OutlierOptions).mostMs === undefined ? "maxMs" : "mostMs";
  if (maxMs < baseMs) throwInvalidArgument(`outliers.${given} is ${maxMs}: it must be at least baseMs (${baseMs})`);
  return options;
});

interface OutlierState {
  failures: number;
  /** Times it was barred and has not made good for since. */
  ejections: number;
  ejectedUntil: number;
}

/** Instances that fail where others do not: they get no calls for a while. */
export class Outliers<Slot> {
  readonly #options: Required<Omit<OutlierOptions, "mostMs">>;
  readonly #records = new Map<Slot, OutlierState>();

  constructor({ failures = 5, baseMs = BASE_MS, maxMs = MAX_MS, mostPart = 0.5 }: OutlierOptions) {
    this.#options = { failures, baseMs, maxMs, mostPart };
  }

  isEjected(slot: Slot, now: number): boolean {
    return (this.#records.get(slot)?.ejectedUntil ?? Number.NEGATIVE_INFINITY) > now;
  }

  /** @param total instances there are */
  recordOutcome(slot: Slot, ok: boolean, now: number, total: number): void {
    const record = this.#records.get(slot) ?? { failures: 0, ejections: 0, ejectedUntil: Number.NEGATIVE_INFINITY };
    this.#records.set(slot, record);
    // Calls that were under way when it was barred say nothing new.
    if (record.ejectedUntil > now) return;
    if (ok) {
      record.failures = 0;
      record.ejections = Math.max(0, record.ejections - 1);
      return;
    }
    record.failures++;
    const { failures, baseMs, maxMs, mostPart } = this.#options;
    if (record.failures < failures || this.#countEjected(now) + 1 > Math.floor(mostPart * total)) return;
    record.failures = 0;
    record.ejections++;
    record.ejectedUntil = now + Math.min(maxMs, baseMs * record.ejections);
  }

  remove(slot: Slot): void {
    this.#records.delete(slot);
  }

  #countEjected(now: number): number {
    let count = 0;
    for (const { ejectedUntil } of this.#records.values()) if (ejectedUntil > now) count++;
    return count;
  }
}
