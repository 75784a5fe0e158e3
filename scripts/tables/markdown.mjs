// Writes Markdown tables, and replaces the marked ones in a page.

export const code = (text) => `\`${text}\``;

export function table(head, rows) {
  return [head, head.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |\n`).join("");
}

const MARKER = "<!-- generated: npm run docs:tables -->";

/**
 * Replaces the table that follows each marker.
 * @param {string} page
 * @param {Map<string, string>} tables by the heading under which each belongs
 */
export function withTables(page, tables) {
  const unused = new Map(tables);
  const sections = page.split(/^(?=#+ )/m).map((section) => {
    const [before, after] = section.split(`${MARKER}\n\n`);
    if (after === undefined) return section;
    const [, heading] = /^#+ (.*)/.exec(section);
    const generated = unused.get(heading);
    if (!unused.delete(heading)) throw new Error(`the source has no table for the heading "${heading}"`);
    return `${before}${MARKER}\n\n${generated}${after.replace(/^(\|.*\n)*/, "")}`;
  });
  const [missing] = unused.keys();
  if (missing !== undefined) throw new Error(`the page needs the heading "${missing}", with ${MARKER} below it`);
  return sections.join("");
}
