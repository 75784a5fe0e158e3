/** Generates the tables of the configuration reference. Run with --test-update-snapshots to rewrite them. */
import { readFileSync } from "node:fs";
import test from "node:test";
import { fileURLToPath } from "node:url";
import { formatDuration } from "../../shared/arguments/duration.ts";
import { type FlagKind, flags } from "./flags.ts";
import { ignoredFlags } from "./ignored-flags.ts";

const PAGE = fileURLToPath(new URL("../../../docs/cluster/configuration.md", import.meta.url));

const code = (text: string): string => `\`${text}\``;
const prose = (text: string): string => text.replace(/(?:\w+=)?--[a-z0-9-]+|<name>\.quorate|https:\/\/|\*/g, code);

function table(head: readonly string[], rows: readonly (readonly string[])[]): string {
  return [head, head.map(() => "---"), ...rows].map((cells) => `| ${cells.join(" | ")} |\n`).join("");
}

function range(kind: FlagKind): string | undefined {
  if (kind.type === "integer") return `${kind.min} to ${kind.max}`;
  if (kind.type === "duration") return `${formatDuration(kind.minMs)} to ${formatDuration(kind.maxMs)}`;
  return undefined;
}

test("the configuration reference matches the code", (t) => {
  const page = [
    readFileSync(PAGE, "utf8").replace(/(<!-- Generated[^\n]*\n).*/s, "$1"),
    table(
      ["Flags", "Range"],
      [...Map.groupBy(flags, ({ kind }) => range(kind))]
        .filter(([limits]) => limits !== undefined)
        .map(([limits, group]) => [group.map(({ name }) => code(`--${name}`)).join(", "), limits]),
    ),
    "## Ignored and refused settings\n",
    "etcd's other settings, such as `--wal-dir` and those that tune bbolt or Go, are ignored with a warning that gives the reason. `--check` prints those warnings too.\n" +
      "These are refused if enabled, because ignoring them would weaken security or split the cluster:\n",
    table(
      ["Settings", "Refused", "Reason"],
      ignoredFlags
        .filter(({ refused }) => refused !== undefined)
        .map(({ names, refused, reason }) => [names.map(code).join(", "), refused, prose(reason)]),
    ),
  ];
  t.assert.fileSnapshot(page.join("\n"), PAGE, { serializers: [String] });
});
