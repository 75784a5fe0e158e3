/** Groups replays by their first difference, and formats the groups. */

import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ReplayedStep, ReplayReport } from "../../work/hosting.ts";
import type { Output } from "../client-options.ts";
import { table } from "../format/table.ts";

const MAX_LISTED = 5;

interface Group {
  readonly example: ReplayReport;
  readonly ids: string[];
}

export class ReplayGroups {
  readonly counts: Record<ReplayReport["verdict"], number> = {
    same: 0,
    changed: 0,
    failed: 0,
    inconclusive: 0,
    empty: 0,
  };
  readonly #groups = new Map<string, Group>();

  add(report: ReplayReport): void {
    const { type, id, verdict, skipped, wouldRun, reason = "" } = report;
    this.counts[verdict] += 1;
    if (verdict === "empty" || (verdict === "same" && wouldRun.length === 0)) return;
    // Names and messages often contain the number or the ID of an item.
    const difference = [describe(skipped[0]), describe(wouldRun[0]), reason].map((text) =>
      text.replace(/[\w-]+/g, (word) =>
        word === id ? "#" : word.replace(/\w+/g, (part) => (/\d/.test(part) ? "#" : part)),
      ),
    );
    const key = JSON.stringify([type, verdict, ...difference]);
    if (this.#groups.get(key)?.ids.push(id) === undefined) this.#groups.set(key, { example: report, ids: [id] });
  }

  get summary(): string {
    return Object.entries(this.counts)
      .map(([verdict, count]) => `${count} ${verdict}`)
      .join(", ");
  }

  get output(): Output {
    const groups = [...this.#groups.values()].sort((a, b) => b.ids.length - a.ids.length);
    const textOf = (group: Group): string =>
      [`${escapeControls(group.example.type)}: ${group.ids.length} ${group.example.verdict}`, ...detailsOf(group)].join(
        "\n  ",
      );
    const rowOf = (group: Group): string[] => [
      group.example.type,
      group.example.verdict,
      String(group.ids.length),
      detailsOf(group).join("\n"),
    ];
    const copy = (steps: readonly ReplayedStep[]) => steps.map((step) => ({ ...step }));
    return {
      plain: () => byteStringOfText(`${[...groups.map(textOf), this.summary].join("\n")}\n`),
      table: () => `${table(["TYPE", "VERDICT", "TASKS", "DETAILS"], groups.map(rowOf))}${this.summary}\n`,
      json: () => ({
        counts: this.counts,
        groups: groups.map(({ example: { type, verdict, reason = null, skipped, wouldRun, unchecked }, ids }) => ({
          type,
          verdict,
          reason,
          skipped: copy(skipped),
          wouldRun: copy(wouldRun),
          unchecked: copy(unchecked),
          ids,
        })),
      }),
    };
  }
}

function detailsOf({ example: { reason, skipped, wouldRun, unchecked }, ids }: Group): string[] {
  const lists = {
    reason: reason === undefined ? [] : [reason],
    skipped: skipped.map(describe),
    "would run": wouldRun.map(describe),
    unchecked: unchecked.map(describe),
    tasks: ids,
  };
  return Object.entries(lists).flatMap(([label, items]) => {
    const more = items.length > MAX_LISTED ? ` and ${items.length - MAX_LISTED} more` : "";
    return items.length === 0 ? [] : [escapeControls(`${label}: ${items.slice(0, MAX_LISTED).join(", ")}${more}`)];
  });
}

function describe(step: ReplayedStep | undefined): string {
  if (step === undefined) return "";
  return `${step.kind} ${JSON.stringify(step.name)}${step.occurrence > 1 ? ` (${step.occurrence})` : ""}`;
}
