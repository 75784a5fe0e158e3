/** Formats a transaction for violation messages. */
import type { Transfer } from "../../transactions/history.ts";

export function transferText({ name, program, reported, began, ended }: Transfer): string {
  const time = `from ${began.at.toFixed(1)} to ${ended === null ? "-" : ended.at.toFixed(1)} ms`;
  return `${name} (${program}, ${time}, reported: ${reported})`;
}
