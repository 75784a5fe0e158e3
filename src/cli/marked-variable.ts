/** Node's `--env-file` leaves a file's byte order mark in the name of its first variable, which nothing would then read. */

export const BOM = "\ufeff";

/** @param variable the name without the mark */
export function markedVariableProblem(variable: string): string {
  return `the name of the environment variable ${variable} starts with a byte order mark: save its .env file as UTF-8 without one`;
}
