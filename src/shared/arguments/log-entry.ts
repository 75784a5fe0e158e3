/** Passes a log entry to an application's logger in the form that the logger understands. */
import type { Logger } from "../../environment.ts";
import { isError } from "../../errors.ts";

export type Level = keyof Logger;
export type Fields = Readonly<Record<string, unknown>>;

/** Also ends a cycle of causes. */
const MAX_CAUSES = 4;

/** Creates a logger whose methods all call `write`. */
export function loggerOf(write: (level: Level, fields: Fields, message: string) => unknown): Logger {
  const at = (level: Level) => (fields: Fields, message: string) => write(level, fields, message);
  return { debug: at("debug"), info: at("info"), warn: at("warn"), error: at("error") };
}

/** Returns the logger's result, which may be a promise. */
export function writeEntry(logger: Logger, level: Level, fields: Fields, message: string): unknown {
  // winston drops the message of `(fields, message)`, and the fields of `(message, fields)` if the message has a `%s`.
  const isWinston = "transports" in logger && "log" in logger;
  return Reflect.apply(logger[level], logger, isWinston ? [asOneObject(fields, message)] : [{ ...fields }, message]);
}

/** Returns the entry for winston and Nest. It has a plain copy of `err`, because JSON omits an error's message and stack. */
export function asOneObject(fields: Fields, message: string): Fields {
  return { ...fields, ...("err" in fields && { err: plainError(fields["err"], MAX_CAUSES) }), message };
}

function plainError(error: unknown, causes: number): unknown {
  if (!isError(error)) return error;
  const { name, message, stack, cause } = error;
  return {
    type: name,
    message,
    stack,
    ...("code" in error && { code: error.code }),
    ...(cause !== undefined && causes > 0 && { cause: plainError(cause, causes - 1) }),
  };
}
