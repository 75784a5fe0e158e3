/**
 * Command syntax. A pattern consists of literal words and slots: `crash {member}[ keeping {count} write(s)]`.
 *
 *     {member}, {to:member}   a typed slot; `to:` names it, for patterns with two slots of one type
 *     [ ... ]                 optional text
 *     (s)                     optional plural suffix
 */
import type { MemberId } from "../../../../environment.ts";
import { ScriptError } from "./scenario-file.ts";

/** The regular expression for each slot type. */
const slotPatterns = {
  /** A member ID. */
  member: String.raw`[1-9]\d*`,
  /** A list of member IDs, such as `2, 3`. */
  members: String.raw`[1-9]\d*(?:, [1-9]\d*)*`,
  /** A sender or receiver: a member ID, or `*` for any member. */
  endpoint: String.raw`[1-9]\d*|\*`,
  count: String.raw`\d+`,
  number: String.raw`-?\d+(?:\.\d+)?`,
  /** A duration, such as `300 ms` or `2.5 s`. */
  duration: String.raw`\d+(?:\.\d+)? m?s`,
  /** A name, such as that of a proposal, a read or a message type. */
  name: String.raw`[A-Za-z][\w-]*`,
  /** A list of names, such as `x, y`. */
  names: String.raw`[A-Za-z][\w-]*(?:, [A-Za-z][\w-]*)*`,
  /** The rest of the line. */
  text: ".+",
} as const;
type SlotType = keyof typeof slotPatterns;

/** The slot values parsed from a command. */
export class Slots {
  readonly #values: Readonly<Record<string, string | undefined>>;

  constructor(values: Readonly<Record<string, string | undefined>>) {
    this.#values = values;
  }

  has(slot: string): boolean {
    return this.#values[slot] !== undefined;
  }

  /** Returns a slot's text. Throws if the slot is absent, which indicates a bug in the command table. */
  text(slot: string): string {
    const value = this.#values[slot];
    if (value === undefined) throw new RangeError(`slot ${slot} is not in the pattern or was omitted from the command`);
    return value;
  }

  member(slot = "member"): MemberId {
    return BigInt(this.text(slot));
  }

  members(slot = "members"): MemberId[] {
    return this.text(slot).split(", ").map(BigInt);
  }

  /** Returns the member in a sender or receiver slot, or null for `*`. */
  endpoint(slot: string): MemberId | null {
    return this.text(slot) === "*" ? null : BigInt(this.text(slot));
  }

  number(slot = "count"): number {
    return Number(this.text(slot));
  }

  names(slot = "names"): string[] {
    return this.text(slot).split(", ");
  }

  /** Returns a duration in milliseconds. */
  duration(slot = "duration"): number {
    const [value, unit] = this.text(slot).split(" ");
    return Number(value) * (unit === "s" ? 1000 : 1);
  }
}

/**
 * Compiles a pattern into a matcher, which returns null for a line that does not match.
 * @throws RangeError if the pattern has an unknown slot type or a duplicate slot name.
 */
export function compilePattern(pattern: string): (line: string) => Slots | null {
  let source = "";
  for (const piece of pattern.split(/(\{[^}]*\}|\[|\]|\(s\))/)) {
    const slot = /^\{(?:(\w+):)?(\w+)\}$/.exec(piece);
    if (slot !== null) {
      const [, name = slot[2] as string, kind = ""] = slot;
      if (!Object.hasOwn(slotPatterns, kind)) throw new RangeError(`unknown slot type ${kind} in "${pattern}"`);
      source += `(?<${name}>${slotPatterns[kind as SlotType]})`;
    } else if (piece === "[") source += "(?:";
    else if (piece === "]") source += ")?";
    else if (piece === "(s)") source += "s?";
    else source += piece.replace(/[.*+?^$|\\()]/g, String.raw`\$&`);
  }
  let expression: RegExp;
  try {
    expression = new RegExp(`^${source}$`);
  } catch (error) {
    throw new RangeError(`invalid pattern "${pattern}": ${(error as Error).message}`, { cause: error });
  }
  return (line) => {
    const match = expression.exec(line);
    return match === null ? null : new Slots(match.groups ?? {});
  };
}

/** A script command. */
export interface Command<Subject> {
  readonly pattern: string;
  /** A short description for the reference in src/server/consensus/scenarios/README.md. */
  readonly description: string;
  readonly run: (subject: Subject, slots: Slots) => void;
  /** How much of the command's output is recorded (see `Detail` in transcript.ts). Defaults to everything. */
  readonly detail?: "nonPeriodic" | "none";
}

/** A command table. A line runs the first command whose pattern matches. */
export class Commands<Subject> {
  readonly all: readonly Command<Subject>[];
  readonly #compiled: readonly { readonly command: Command<Subject>; readonly match: (line: string) => Slots | null }[];

  constructor(all: readonly Command<Subject>[]) {
    this.all = all;
    this.#compiled = all.map((command) => ({ command, match: compilePattern(command.pattern) }));
  }

  execute(subject: Subject, line: string): void {
    const { command, slots } = this.parse(line);
    command.run(subject, slots);
  }

  /**
   * Finds the command that matches the line, and parses its slots.
   * @throws ScriptError if none matches. The message lists the most similar patterns.
   */
  parse(line: string): { readonly command: Command<Subject>; readonly slots: Slots } {
    for (const { command, match } of this.#compiled) {
      const slots = match(line);
      if (slots !== null) return { command, slots };
    }
    throw new ScriptError(`unknown command: ${line}\n${this.#suggestSimilar(line)}`);
  }

  #suggestSimilar(line: string): string {
    const words = new Set(line.split(/\W+/));
    const ranked = this.all.map(({ pattern }) => {
      const literals = pattern.replace(/\{[^}]*\}/g, " ").match(/\w+/g) ?? [];
      return { pattern, commonWords: literals.filter((word) => words.has(word)).length };
    });
    const similar = ranked.filter(({ commonWords }) => commonWords > 0).sort((a, b) => b.commonWords - a.commonWords);
    const shown = (similar.length > 0 ? similar.slice(0, 6) : ranked).map(({ pattern }) => `    ${pattern}`);
    return `Similar commands (see src/server/consensus/scenarios/README.md):\n${shown.join("\n")}`;
  }
}
