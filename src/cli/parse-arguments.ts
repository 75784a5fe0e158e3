/** How words on the command line are read: numbers, ids and times. */
import { InvalidArgumentError, Option } from "commander";
import { formatDuration, parseDuration } from "../shared/arguments/duration.ts";

/** For a revision, limit or other whole number. */
export function wholeNumber(min: number, max: number = Number.MAX_SAFE_INTEGER): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (!/^-?\d+$/.test(text) || !Number.isSafeInteger(value) || value < min || value > max) {
      throw new InvalidArgumentError(`It must be a whole number from ${min} to ${max}.`);
    }
    return value;
  };
}

/** For a lease or member id: hexadecimal, as all output shows it. */
export function parseHexId(text: string): bigint {
  if (!/^(?:0x)?[0-9a-f]{1,16}$/i.test(text)) {
    throw new InvalidArgumentError("It must be a hexadecimal ID of 1 to 16 digits.");
  }
  return BigInt(`0x${text.replace(/^0x/i, "")}`);
}

/** A lease id, which is signed on the wire. */
export function parseLeaseId(text: string): bigint {
  return BigInt.asIntN(64, parseHexId(text));
}

const DAY_MS = 86_400_000;

/** For a time: `10s`, `1m30s`, or whole seconds as etcdctl takes them; given to the verb in ms. */
export function duration(minMs: number, maxMs: number = DAY_MS): (text: string) => number {
  return (text) => {
    const ms = /^\d+$/.test(text) ? Number(text) * 1_000 : parseDuration(text);
    if (ms === null || ms < minMs || ms > maxMs) {
      const range = `from ${formatDuration(minMs)} to ${formatDuration(maxMs)}`;
      throw new InvalidArgumentError(`It must be a duration ${range}, such as 10s or 1m30s.`);
    }
    return ms;
  };
}

/** An option that is a time and has a default. @param fallback as it would be written on the command line */
export function durationOption(flags: string, description: string, fallback: string, minMs = 0): Option {
  const parse = duration(minMs);
  return new Option(flags, description).argParser(parse).default(parse(fallback), fallback);
}
