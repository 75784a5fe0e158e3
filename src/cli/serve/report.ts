/** Reports the problems and notices found while reading the configuration. */
import { QuorateError } from "../../errors.ts";
import { usageError } from "../failure.ts";

export type Notify = (level: "info" | "warn", message: string) => void;

export interface Report {
  /** Records a reason not to start. Reading continues, so that all reasons are shown at once. */
  readonly problem: (message: string) => void;
  readonly notify: Notify;
}

/** Throws the first problem and discards notices. */
export const failFast: Report = {
  problem: (message) => {
    throw usageError(message);
  },
  notify: () => undefined,
};

/** Returns the result of `read`. If it throws a `QuorateError`, reports that as a problem and returns undefined. */
export function attempt<T>(report: Report, read: () => T): T | undefined {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    report.problem(error.message);
    return undefined;
  }
}
