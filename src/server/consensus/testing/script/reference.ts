/** Generates the scenario language reference in the README from the command tables. */
import { sections } from "./commands.ts";
import { expectationSections } from "./expectations.ts";
import { setupParts } from "./setup.ts";

interface Row {
  readonly pattern: string;
  readonly description: string;
}

function table(title: string, prefix: string, rows: readonly Row[]): string {
  const lines = rows.map(({ pattern, description }) => `| \`${prefix}${pattern}\` | ${description} |`);
  return [`### ${title}`, "", "| reads | does |", "| --- | --- |", ...lines].join("\n");
}

/** Returns the reference as Markdown, starting at its first heading. */
export function reference(): string {
  const engine = { pattern: "engine {name}", description: "Which protocol plays: `raft`, also if nothing is said." };
  const cluster = {
    pattern: "cluster {parts}",
    description: "Founds one: `cluster 3 voters, lease reads`. Another begins anew.",
  };
  const quietly = {
    pattern: "quietly {command}",
    description: "Carries it out and records only how members stand then.",
  };
  return [
    table("The cluster", "", [engine, cluster]),
    table("In a `cluster` line, separated by commas", "", setupParts),
    ...sections.map(({ title, commands }) => table(title, "", commands)),
    table("Any of these", "", [quietly]),
    ...expectationSections.map(({ title, commands }) => table(`Statements: ${title}`, "expect ", commands)),
  ].join("\n\n");
}
