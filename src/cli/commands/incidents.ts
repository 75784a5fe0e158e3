/** Implements `quorate incidents`, which prints the incidents of the dashboard's overview. */

import type { Command } from "commander";
import type { Check } from "../../incidents/checks.ts";
import { sampleChecks } from "../../incidents/sample.ts";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { Remark } from "../../work/operations.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { callError, ExitCode, ExitWith } from "../failure.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";

export function addIncidents(program: Command, terminal: Terminal): void {
  const command = program.command("incidents");
  setHelp(
    command,
    "List the incidents that the dashboard's overview shows, with their causes and next steps, and then the tasks that failed in the last day, the paused backlogs and the longest running attempts, which are no incidents. It checks for 10 s, so that an election or a restart is not reported. Exits with 1 if there is an incident, or if a check has failed. -w json prints the lists incidents, notes, unknown and denied. An incident or note has check, subject and problem, and these fields, which can be null: kind (postponed, failedCleanup, noWorker, overdue, inbox, failed, paused, running, overdueAlarm, failingAlarm, overdueMessage, failingMessage or failedMessage), count, cause, remedy, and the type and id (or entity key) of an example.",
    ["quorate incidents", "quorate incidents -w json"],
  );
  addClientOptions(command).action(() =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      const checks = await sampleChecks(q);
      if (checks.every(({ name, isDenied }) => isDenied === true || name === "Members") && !hasIncident(checks))
        throw callError("this user may read nothing that is checked: grant it read access to task/ or another prefix");
      const report = {
        incidents: checks.flatMap(({ name, findings }) =>
          findings.filter(({ isIncident }) => isIncident).map((finding) => entryOf(name, finding)),
        ),
        notes: checks.flatMap(({ name, notes }) => notes.map((note) => entryOf(name, note))),
        unknown: checks.flatMap(({ name, unknown }) => (unknown === null ? [] : [{ check: name, reason: unknown }])),
        denied: checks.filter(({ isDenied }) => isDenied).map(({ name }) => name),
      };
      const lines = [
        ...report.incidents.flatMap((entry) => linesOf("Incident", entry)),
        ...(report.incidents.length > 0
          ? []
          : [report.unknown.length > 0 ? "No incidents were found." : "No incidents."]),
        ...report.unknown.map(({ check, reason }) => `Unknown: ${check}: ${reason}`),
        ...(report.denied.length > 0
          ? [`Not checked, because you may not read them: ${report.denied.join(", ")}`]
          : []),
        ...report.notes.flatMap((entry) => linesOf("Note", entry)),
      ];
      const text = lines.map((line) => `${escapeControls(line)}\n`).join("");
      print({ plain: () => byteStringOfText(text), table: () => text, json: () => report });
      if (hasIncident(checks) || checks.some(({ hasFailed }) => hasFailed)) throw new ExitWith(ExitCode.failed);
    }),
  );
}

type Entry = Readonly<
  Record<"check" | "subject" | "problem", string> &
    Record<"kind" | "cause" | "remedy" | "type" | "id", string | null> & { count: number | null }
>;

function hasIncident(checks: readonly Check[]): boolean {
  return checks.some(({ findings }) => findings.some(({ isIncident }) => isIncident));
}

function entryOf(check: string, { subject, kind, problem, count, cause, remedy, params }: Remark): Entry {
  const [type = null, id = null] = [params?.["type"], params?.["id"] ?? params?.["key"]];
  return {
    check,
    kind: kind ?? null,
    subject,
    problem,
    count: count ?? null,
    cause: cause ?? null,
    remedy: remedy ?? null,
    type,
    id,
  };
}

function linesOf(label: string, { subject, kind, problem, cause, remedy }: Entry): string[] {
  return [
    `${label}: ${subject} ${problem}.`,
    ...(cause ? [`  ${kind === "failed" ? "Commonest reason" : "Cause"}: ${cause}`] : []),
    ...(remedy ? [`  Next step: ${remedy}`] : []),
  ];
}
