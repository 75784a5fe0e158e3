/** Parses and formats durations in the syntax of Go's `time.ParseDuration`: `5s`, `1m30s`, `500ms`, `1.5h`. */

const UNIT_MS: Readonly<Record<string, number>> = { ns: 1e-6, us: 1e-3, ms: 1, s: 1000, m: 60_000, h: 3_600_000 };

/** Returns milliseconds, or null for invalid text. The result may be negative or infinite: callers check the range. */
export function parseDuration(text: string): number | null {
  const unsigned = text.replace(/^[+-]/, "").replace(/[\u00b5\u03bc]/g, "u");
  if (unsigned === "0") return 0;
  let total = 0;
  let length = 0;
  for (const [term, amount, unit = ""] of unsigned.matchAll(/(\d+(?:\.\d*)?|\.\d+)([num]?s|m|h)/gy)) {
    total += Number(amount) * (UNIT_MS[unit] ?? 0);
    length += term.length;
  }
  if (length === 0 || length < unsigned.length) return null;
  // Rounds off binary floating-point error: 1.1 * 3_600_000 is 3960000.0000000005.
  return Number((text.startsWith("-") ? -total : total).toPrecision(15));
}

/** Formats milliseconds as `1m30s`, `5s` or `250ms`. The smallest unit shown keeps up to three decimal places. */
export function formatDuration(ms: number): string {
  if (ms < 1000) return `${trimFraction(ms)}ms`;
  const hours = Math.floor(ms / 3_600_000);
  const minutes = Math.floor((ms % 3_600_000) / 60_000);
  const seconds = (ms % 60_000) / 1000;
  const parts = [hours > 0 ? `${hours}h` : "", minutes > 0 ? `${minutes}m` : ""];
  if (seconds > 0 || (hours === 0 && minutes === 0)) parts.push(`${trimFraction(seconds)}s`);
  return parts.join("");
}

function trimFraction(value: number): string {
  return String(Number(value.toFixed(3)));
}
