/** The module's `logger` option. */
import type { Logger } from "../../index.ts";
import { type Rule, rule } from "../../shared/arguments/check.ts";
import { asOneObject, loggerOf } from "../../shared/arguments/log-entry.ts";
import { hasMethods, isLogger } from "../../shared/arguments/rules.ts";

/** Nest's `Logger`, or another `LoggerService`. Each call gets one object, with the fields and a `message`. */
export interface NestLogger {
  log(entry: unknown): unknown;
  warn(entry: unknown): unknown;
  error(entry: unknown): unknown;
  debug?(entry: unknown): unknown;
}

export const moduleLogger: Rule = rule(
  "a Nest logger, or an object with the functions debug, info, warn and error",
  (value) => isLogger(value) || hasMethods(value, "log", "warn", "error"),
);

export function toClientLogger(logger: Logger | NestLogger): Logger {
  if (isLogger(logger)) return logger;
  return loggerOf((level, fields, message) => logger[level === "info" ? "log" : level]?.(asOneObject(fields, message)));
}
