/**
 * The scenario file format: a comment header that describes the scenario, then the steps, each followed by the engines'
 * recorded output.
 *
 *     # Title
 *     #
 *     # scenario 2, 5
 *     # source   where the failure was first reported; may continue
 *     #          on indented lines
 *     #
 *     # A description of how an incorrect implementation fails.
 *
 *     cluster 3 voters
 *     # Comments may appear between steps.
 *     elect 1
 *     > 1: leader in epoch 2, last index 2, commit 2
 */

/** A command and its recorded output. */
export interface Step {
  readonly kind: "step";
  /** The 1-based line number. */
  readonly line: number;
  readonly text: string;
  /** The recorded (golden) output lines, without the `> ` prefix. */
  readonly output: readonly string[];
}

/** An empty line or a comment. */
export interface Comment {
  readonly kind: "comment";
  readonly text: string;
}

export interface Scenario {
  readonly title: string;
  /** The numbers of the known failures that this file covers, as listed in scenarios/failures.md. */
  readonly numbers: readonly number[];
  /** Where the failure was first reported. */
  readonly source: string;
  /** Describes how an incorrect implementation fails. */
  readonly description: string;
  /** All lines of the file in order, including the header. */
  readonly parts: readonly (Step | Comment)[];
}

/** Thrown for a malformed scenario file or a step that cannot run. */
export class ScriptError extends Error {
  override readonly name = "ScriptError";
}

/** @throws ScriptError if the header is incomplete or an output line does not follow a step. */
export function parseScenario(text: string): Scenario {
  const parts: (Step | Comment)[] = [];
  const lines = text.split("\n");
  if (lines.at(-1) === "") lines.pop();
  for (let i = 0; i < lines.length; i++) {
    const line = (lines[i] as string).trimEnd();
    if (line === "" || line.startsWith("#")) {
      parts.push({ kind: "comment", text: line });
    } else if (line.startsWith(">")) {
      throw new ScriptError(`line ${i + 1}: recorded output must directly follow a step: ${line}`);
    } else {
      const output: string[] = [];
      const stepIndex = i;
      while (lines[i + 1]?.startsWith(">") === true) output.push((lines[++i] as string).slice(1).trim());
      parts.push({ kind: "step", line: stepIndex + 1, text: line.trim(), output });
    }
  }
  return { ...parseHeader(parts), parts };
}

function parseHeader(parts: readonly (Step | Comment)[]): Omit<Scenario, "parts"> {
  const end = parts.findIndex((part) => part.kind === "step" || part.text === "");
  const header = parts.slice(0, end < 0 ? parts.length : end).map((part) => part.text.replace(/^#\s?/, ""));
  const [title = "", ...rest] = header;
  if (title === "") throw new ScriptError("line 1: a scenario must begin with its title in a comment: # Title");
  const numbersLine = rest.find((line) => /^scenario\s/.test(line));
  if (numbersLine === undefined || !/^scenario\s+\d+(, \d+)*$/.test(numbersLine)) {
    throw new ScriptError(`"${title}": the header must have a line "# scenario 2, 5" with the scenario's numbers`);
  }
  const sourceIndex = rest.findIndex((line) => /^source\s/.test(line));
  if (sourceIndex < 0) throw new ScriptError(`"${title}": the header must have a line "# source ..."`);
  const source = [(rest[sourceIndex] as string).replace(/^source\s+/, "")];
  let next = sourceIndex + 1;
  while (rest[next]?.startsWith(" ") === true) source.push((rest[next++] as string).trim());
  const description = rest.slice(next).join("\n").trim();
  if (description === "") {
    throw new ScriptError(
      `"${title}": after the source, the header must describe how an incorrect implementation fails`,
    );
  }
  const numbers = (numbersLine.match(/\d+/g) ?? []).map(Number);
  return { title, numbers, source: source.join(" "), description };
}

/** Serializes the scenario, using `outputOf` for each step's output lines. */
export function formatScenario(scenario: Scenario, outputOf: (step: Step) => readonly string[]): string {
  const lines: string[] = [];
  for (const part of scenario.parts) {
    lines.push(part.text);
    if (part.kind === "step") for (const line of outputOf(part)) lines.push(`> ${line}`);
  }
  return `${lines.join("\n")}\n`;
}
