/** Remembers which subjects have had a warning. Each code has its own limit, so that a frequent warning hides no other. */
import type { Clock } from "../../environment.ts";
import type { WarningCode } from "./warning-codes.ts";

/** Bounds memory and output, for example if an application generates option names, or its errors contain IDs. */
export const SUBJECTS_PER_CODE = 1_000;
/** A code that has reached its limit starts again after this time. */
export const SUPPRESSION_MS = 600_000;

interface Usage {
  readonly subjects: Set<string>;
  /** In Unix milliseconds. Null while the code is within its limit. */
  suppressedUntil: number | null;
}

export class WarningBudget {
  readonly #byCode = new Map<WarningCode, Usage>();

  /**
   * Returns `report` for a new subject, `suppress` for the first one over the limit, and otherwise `ignore`.
   * @param clock only a caller with a clock can end a suppression.
   */
  add(code: WarningCode, subject: string, clock?: Clock): "report" | "suppress" | "ignore" {
    const now = (): number => clock?.wallClock() ?? 0;
    let usage = this.#byCode.get(code);
    if (usage === undefined || (usage.suppressedUntil !== null && now() >= usage.suppressedUntil)) {
      usage = { subjects: new Set(), suppressedUntil: null };
      this.#byCode.set(code, usage);
    }
    if (this.ignores(code, subject)) return "ignore";
    if (usage.subjects.size < SUBJECTS_PER_CODE) {
      usage.subjects.add(subject);
      return "report";
    }
    usage.suppressedUntil = now() + SUPPRESSION_MS;
    return "suppress";
  }

  ignores(code: WarningCode, subject: string): boolean {
    const usage = this.#byCode.get(code);
    return usage !== undefined && (usage.suppressedUntil !== null || usage.subjects.has(subject));
  }

  clear(): void {
    this.#byCode.clear();
  }
}
