const counts = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

export function formatCount(count: number): string {
  return counts.format(count);
}

/** Formats a count, with a plus sign if the true value may be higher. */
export function formatBounded(count: number, isLowerBound = false): string {
  return `${formatCount(count)}${isLowerBound ? "+" : ""}`;
}

export function formatBytes(bytes: number): string {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${formatCount(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

const UNITS = [
  [86_400_000, "d"],
  [3_600_000, "h"],
  [60_000, "min"],
  [1_000, "s"],
] as const;

export function formatDuration(ms: number): string {
  const [size, unit] = UNITS.find(([unitMs]) => ms >= unitMs) ?? [1, "ms"];
  const amount = ms / size;
  return `${formatCount(amount < 10 ? amount : Math.round(amount))} ${unit}`;
}

/** Returns the start of a text, without half of a surrogate pair. */
export function cut(text: string, maxLength: number): string {
  return text.slice(0, maxLength).replace(/\p{Surrogate}$/u, "");
}

/** Like `cut`, with a mark if anything is left out. */
export function shorten(text: string, maxLength: number): string {
  return text.length > maxLength ? `${cut(text, maxLength)}…` : text;
}

/** Quotes a name whose spaces a page would not show. */
export function formatName(name: string): string {
  return /^\s|\s$|\s\s|[^\S ]/.test(name) ? JSON.stringify(name).replaceAll(" ", "\u00a0") : name;
}

/** Like `formatName`, within a sentence. */
export function quoted(name: string): string {
  return formatName(name) === name ? `"${name}"` : formatName(name);
}
