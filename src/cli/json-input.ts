/** Parses the JSON of arguments and standard input. */
import { parseJsonExactly } from "../shared/arguments/exact-json.ts";
import { oneLine, usageError } from "./failure.ts";
import type { Json } from "./format/json.ts";

/**
 * @param warn called for the first duplicate key or rounded fraction
 * @throws QuorateError `USAGE` for what `parseJsonExactly` refuses
 */
export function parseExactJson(text: string, name: string, warn: (message: string) => void): Json {
  try {
    return parseJsonExactly(text, name, { warn, refusal: usageError }) as Json;
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw usageError(`${name} must be JSON, such as 7, '"text"' or '{"file":"a.png"}': ${oneLine(error)}`);
  }
}
