/** What a benchmark's command line says, or why it cannot be used. */

/** Says why, and ends with exit code 2. */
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
