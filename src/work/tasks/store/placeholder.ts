/** What a handler gets in place of a step's result that was not stored. The step is done, so only a read is an error. */

import { hasCode } from "../../../client/context/operation-context.ts";
import type { QuorateError } from "../../../errors.ts";
import { NOT_STORED } from "../../../shared/arguments/lost-parts.ts";
import { type NotStored, resultNotStored } from "../../../shared/arguments/result.ts";

type MissingResult = QuorateError & NotStored;

/** Returns the error that the decoding of such a result throws. */
export function missingResult(description: string, problem: string): MissingResult {
  return Object.assign(resultNotStored(description, { problem }), { problem });
}

export function isMissingResult(error: unknown): error is MissingResult {
  return hasCode(error, "RESULT_NOT_STORED") && "problem" in error;
}

const CONVERSIONS: readonly symbol[] = [Symbol.toPrimitive, Symbol.iterator, Symbol.asyncIterator];

let isEncodingResult = false;

/** Runs a codec on a result. A handler may return a placeholder, which makes the codec fail, but not the task. */
export function withoutReads<T>(encode: () => T): T {
  isEncodingResult = true;
  try {
    return encode();
  } finally {
    isEncodingResult = false;
  }
}

/** @param onRead ends the run before the read throws, so that no `catch` block can start a step */
export function placeholderFor(error: QuorateError, onRead: () => void): unknown {
  const fail = (): never => {
    if (!isEncodingResult) onRead();
    throw error;
  };
  // Resolving a promise reads `then`, and the library looks for its own symbols on whatever a handler returns.
  const isProbe = (name: string | symbol): boolean =>
    typeof name === "symbol" ? !CONVERSIONS.includes(name) : name === "then";
  return new Proxy(
    { notStored: error.message },
    {
      get: (_, name) => (isProbe(name) ? undefined : fail()),
      has: (_, name) => (isProbe(name) ? name === NOT_STORED : fail()),
      ownKeys: fail,
      getOwnPropertyDescriptor: fail,
      set: fail,
    },
  );
}
