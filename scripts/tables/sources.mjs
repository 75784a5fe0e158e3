// Reads the files from which the tables are made.
import { globSync, readFileSync } from "node:fs";
import { join, sep } from "node:path";

export const root = join(import.meta.dirname, "../..");

export const read = (path) => readFileSync(join(root, path), "utf8");

export const filesOf = (patterns) => globSync(patterns, { cwd: root }).map((path) => path.replaceAll(sep, "/"));

/**
 * Reads a union of codes, each of which follows its description in `//` comments. `// ## Heading` starts a section.
 * @returns {Map<string, { code: string, text: string }[]>} the codes by heading
 */
export function describedCodes(source) {
  const codes = [];
  let heading;
  let lines = [];
  for (const line of source.split("\n")) {
    const [, title, comment, code] = /^ {2}(?:\/\/ ## (.*)|\/\/ (.*)|\| "(\w+)";?)$/.exec(line) ?? [];
    if (title !== undefined) heading = title;
    if (comment !== undefined) lines.push(comment);
    if (code === undefined) continue;
    if (lines.length === 0) throw new Error(`${code} needs a comment that describes it`);
    if (codes.some((each) => each.code === code)) throw new Error(`${code} is listed twice`);
    codes.push({ heading, code, text: lines.join(" ") });
    lines = [];
  }
  return Map.groupBy(codes, (each) => each.heading);
}
