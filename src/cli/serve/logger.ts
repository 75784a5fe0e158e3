/** Creates a member's logger, which uses pino to write JSON or human-readable lines. */
import { pino } from "pino";
import type { Logger } from "../../environment.ts";
import { isError } from "../../errors.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import type { LogFormat, LogLevel } from "./config.ts";
import { descriptorOutput, type LogOutput } from "./log-outputs.ts";

export interface LoggerOptions {
  readonly level: LogLevel;
  readonly format: LogFormat;
  /** Receives each log line. By default, lines are written to standard error. */
  readonly write?: LogOutput;
}

export function createLogger(options: LoggerOptions): Logger {
  const { write = descriptorOutput(2) } = options;
  const isJson = options.format === "json";
  let lineLevel: LogLevel = "info";
  // JSON lines are escaped too, because JSON encoding leaves DEL, C1 and bidirectional control characters unescaped.
  const sink = {
    write: (line: string) => write(`${escapeControls(isJson ? line.trimEnd() : toConsoleFormat(line))}\n`, lineLevel),
  };
  const logger = pino(
    {
      level: options.level,
      base: null,
      timestamp: pino.stdTimeFunctions.isoTime,
      formatters: { level: (label) => ({ level: label }) },
      messageKey: "msg",
    },
    sink,
  );
  const method = (level: LogLevel): Logger["info"] =>
    function log(fields, message) {
      if (!logger.isLevelEnabled(level)) return;
      lineLevel = level;
      // Parsers of etcd's JSON log expect these two fields.
      const etcdFields = isJson ? { ts: new Date().toISOString(), caller: callerOf(log) } : {};
      logger[level]({ ...etcdFields, ...plainFields(fields) }, message);
    };
  return { debug: method("debug"), info: method("info"), warn: method("warn"), error: method("error") };
}

/** Returns the location from which `callee` was called, as `directory/file:line`. */
function callerOf(callee: Logger["info"]): string {
  const trace = { stack: "" };
  Error.captureStackTrace(trace, callee);
  return /([^/\s]+\/[^/\s]+:\d+):\d+\)?$/m.exec(trace.stack)?.[1] ?? "unknown";
}

/**
 * Converts values that JSON cannot represent. Bigints (IDs) become hexadecimal, as in all other output, and errors
 * become their message.
 */
function plainFields(fields: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, plainValue(value)]));
}

function plainValue(value: unknown): unknown {
  if (typeof value === "bigint") return BigInt.asUintN(64, value).toString(16);
  if (isError(value)) return value.message;
  if (Array.isArray(value)) return value.map(plainValue);
  if (value instanceof Map) return plainFields(Object.fromEntries(value));
  if (typeof value === "object" && value !== null && Object.getPrototypeOf(value) === Object.prototype) {
    return plainFields(value as Record<string, unknown>);
  }
  return value;
}

/** Converts a JSON log line to the console format: `2026-01-31T10:00:00.000Z INFO  became leader term=3`. */
function toConsoleFormat(line: string): string {
  const { time, level, msg, ...fields } = JSON.parse(line) as Readonly<Record<string, unknown>> &
    Readonly<Record<"time" | "level" | "msg", string>>;
  const details = Object.entries(fields).map(
    ([name, value]) => ` ${name}=${typeof value === "string" ? value : JSON.stringify(value)}`,
  );
  return `${time} ${level.toUpperCase().padEnd(5)} ${msg}${details.join("")}`;
}
