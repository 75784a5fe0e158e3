/** Runs h2load and parses its output. */

import { parseDuration } from "../src/shared/arguments/duration.ts";
import { output } from "../test/support/programs.ts";

export interface LoadLevel {
  readonly connections: number;
  /** The number of concurrent requests on each connection. */
  readonly streams: number;
}

export interface Measurement {
  readonly perSecond: number;
  readonly meanMs: number;
  readonly succeeded: number;
  readonly failed: number;
}

/** Formats a load level as connections x streams per connection, such as `50x1`. */
export function levelName({ connections, streams }: LoadLevel): string {
  return `${connections}x${streams}`;
}

/** Sends requests to `endpoint` (host:port) for `seconds`, after one second of warm-up. */
export async function h2load(
  endpoint: string,
  level: LoadLevel,
  payload: { readonly file: string; readonly path: string },
  seconds: number,
): Promise<Measurement> {
  const text = await output(
    "h2load",
    [
      "-c",
      String(level.connections),
      "-m",
      String(level.streams),
      "-D",
      String(seconds),
      "--warm-up-time=1",
      "-H",
      "content-type: application/grpc",
      "-H",
      "te: trailers",
      "-d",
      payload.file,
      `http://${endpoint}${payload.path}`,
    ],
    { timeoutMs: (seconds + 60) * 1000 },
  );
  return parse(text);
}

/**
 * Parses these lines of h2load's output:
 *
 *     finished in 5.00s, 1621.20 req/s, ...
 *     ... 8106 succeeded, 0 failed
 *     time for request: 300us 9ms 617us ...
 */
function parse(text: string): Measurement {
  const perSecond = /finished in [^,]+, ([\d.]+) req\/s/.exec(text)?.[1];
  const counts = /(\d+) succeeded, (\d+) failed/.exec(text);
  const times = /^time for request: +\S+ +\S+ +(\S+)/m.exec(text)?.[1];
  if (perSecond === undefined || counts === null || times === undefined) {
    throw new Error(`cannot parse the output of h2load:\n${text}`);
  }
  return {
    perSecond: Number(perSecond),
    meanMs: milliseconds(times),
    succeeded: Number(counts[1]),
    failed: Number(counts[2]),
  };
}

/** Converts an h2load duration, such as `617us`, `1.20ms` or `2.03s`, to milliseconds. */
function milliseconds(text: string): number {
  const ms = parseDuration(text);
  if (ms === null) throw new Error(`h2load printed "${text}" where a duration was expected`);
  return ms;
}
