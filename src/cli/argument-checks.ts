/** Reports parts of a command line that would otherwise be changed or dropped silently. */
import { isUtf8 } from "node:buffer";
import { readFileSync } from "node:fs";
import type { Command } from "commander";
import { usageError } from "./failure.ts";
import { type Terminal, warn } from "./terminal.ts";

/**
 * Checks arguments and `QUORATE_*` environment variables for invalid UTF-8, which Node.js replaces with U+FFFD. It is
 * an error if the original bytes (available on Linux) are invalid. Otherwise U+FFFD causes a warning, because the
 * character may be intended, or a launcher such as npx may have inserted it. Values are not printed, because they may
 * be passwords.
 */
export function checkArgumentEncoding(args: readonly string[], terminal: Terminal): void {
  const check = (name: string, text: string, file: "cmdline" | "environ"): void => {
    if (!text.includes("\ufffd")) return;
    const remedy = "convert it to UTF-8, or pass binary values on standard input";
    if (originalBytes(file).some((bytes) => !isUtf8(bytes) && bytes.toString("utf8") === text))
      throw usageError(`${name} is not valid UTF-8; ${remedy}`);
    warn(terminal, `${name} contains U+FFFD; if the original was in another encoding, ${remedy}`);
  };
  for (const [index, word] of args.entries()) check(`argument ${index + 1}`, word, "cmdline");
  for (const [name, value] of Object.entries(terminal.env)) {
    if (name.startsWith("QUORATE_")) check(name, `${name}=${value}`, "environ");
  }
}

function originalBytes(file: string): Buffer[] {
  try {
    const entries = readFileSync(`/proc/self/${file}`, "latin1").split("\0");
    return entries.map((entry) => Buffer.from(entry, "latin1"));
  } catch {
    return [];
  }
}

/** Warns when a repeated option replaces an earlier, different value instead of adding to it. */
export function warnOnReplacedOptions(command: Command, terminal: Terminal): void {
  for (const option of command.options) {
    const given = new Set<unknown>();
    command.on(`option:${option.name()}`, (text: unknown) => given.add(text));
    command.hook("preAction", () => {
      const value: unknown = command.getOptionValue(option.attributeName());
      const valueCount = typeof value === "object" && value !== null ? Object.keys(value).length : 1;
      if (given.size > Math.max(1, valueCount))
        warn(terminal, `--${option.name()} is repeated; the later value replaces the earlier one`);
    });
  }
}

/**
 * Warns that each of `flags` that was given on the command line has no effect. `condition` says when, such as "without
 * --wait".
 */
export function warnIgnored(terminal: Terminal, command: Command, flags: readonly string[], condition: string): void {
  for (const option of command.options) {
    if (flags.includes(option.long ?? "") && command.getOptionValueSource(option.attributeName()) === "cli")
      warn(terminal, `${option.long} has no effect ${condition}`);
  }
}
