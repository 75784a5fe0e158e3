/** Generates the scenario language reference in src/server/consensus/scenarios/README.md from the command tables. */
import { sections } from "./commands.ts";
import { expectationSections } from "./expectations.ts";
import { setupParts } from "./setup.ts";

interface Row {
  readonly pattern: string;
  readonly description: string;
}

function formatTable(title: string, prefix: string, rows: readonly Row[]): string {
  const lines = rows.map(({ pattern, description }) => `| \`${prefix}${pattern}\` | ${description} |`);
  return [`### ${title}`, "", "| Syntax | Description |", "| --- | --- |", ...lines].join("\n");
}

/** Returns the reference as Markdown, starting at its first heading. */
export function generateReference(): string {
  const engine = {
    pattern: "engine {name}",
    description: "Selects the protocol. Only `raft`, the default, is supported.",
  };
  const cluster = {
    pattern: "cluster {parts}",
    description: "Bootstraps a cluster, replacing any previous one: `cluster 3 voters, lease reads`.",
  };
  const quiet = {
    pattern: "quiet {command}",
    description: "Runs the command and records only the status changes.",
  };
  return [
    formatTable("Cluster", "", [engine, cluster]),
    formatTable("Cluster options (comma-separated)", "", setupParts),
    ...sections.map(({ title, commands }) => formatTable(title, "", commands)),
    formatTable("Command prefix", "", [quiet]),
    ...expectationSections.map(({ title, commands }) => formatTable(`Expectations: ${title}`, "expect ", commands)),
  ].join("\n\n");
}
