/** Helpers that validate a benchmark's command-line arguments. */

/** Prints a usage error and exits with code 2. */
export function exitWithUsageError(message: string): never {
  console.error(`bench: ${message}`);
  process.exit(2);
}

export function parseIntegerOption(option: string, text: string, min = 1): number {
  const value = Number(text);
  if (!Number.isInteger(value) || value < min) {
    exitWithUsageError(`--${option} is "${text}": use a whole number from ${min} up`);
  }
  return value;
}

/** Parses a list of some of `names`, separated by commas. */
export function parseListOption<Name extends string>(option: string, text: string, names: readonly Name[]): Name[] {
  const parse = (name: string): Name =>
    names.find((each) => each === name) ??
    exitWithUsageError(`--${option} has "${name}": use some of ${names.join(",")}`);
  return text.split(",").map(parse);
}
