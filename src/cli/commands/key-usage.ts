import type { Command } from "commander";
import {
  type EncryptionReport,
  type EncryptionStep,
  encryptionReport,
  keyUsage,
} from "../../integrations/encryption/index.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { callError, ExitCode, ExitWith, usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { escapeText, tabSeparated } from "./work-arguments.ts";

const STEPS = "remove-key=ID, require-encryption=LOCATION or remove-codec=LOCATION";
const STEP_COLUMNS = ["STEP", "VERDICT", "BECAUSE OF"];
const NOT_SEEN =
  "Not checked: backups, brokers, open transactions, writers that use SQL or q.kv, and clients that are stopped or have not written yet.";

export function addKeyUsage(program: Command, terminal: Terminal): void {
  const command = program
    .command("key-usage")
    .option(
      "--report",
      "also count plain values by type, tell the secrets of one ID apart, and say which steps are safe",
    )
    .option("--check <step>", `exit with 1 unless a step is safe: ${STEPS}`);
  setHelp(
    command,
    "Count the stored values that need each encryption key: key ID, count and up to 10 locations. Reads the whole store, and needs no key. Backups and brokers are not counted.",
    ["quorate key-usage -w table", "quorate key-usage --report", "quorate key-usage --check remove-key=2026"],
  );
  addClientOptions(command).action(({ report, check }: { readonly report?: true; readonly check?: string }) => {
    if (check !== undefined && !/^(?:remove-key|require-encryption|remove-codec)=./.test(check)) {
      throw usageError(`--check is ${JSON.stringify(check)}: give ${STEPS}`);
    }
    return withQuorate(terminal, command, {}, async ({ q, print, call }) => {
      if (report === undefined && check === undefined) {
        const keys = await keyUsage(q, call);
        const rows = keys.map(({ id, values, foundIn }) => [id, String(values), escapeText(foundIn.join(", "))]);
        return print({
          plain: () => tabSeparated(rows),
          table: () => table(["KEY ID", "VALUES", "FOUND IN"], rows),
          json: () => ({ keys: keys.map((key) => ({ ...key })) }),
        });
      }
      const all = await encryptionReport(q, call);
      const steps = check === undefined ? all.steps : stepsNamed(check, all);
      const sections = [...(report ? countsOf(all) : []), { columns: STEP_COLUMNS, rows: steps.map(rowOf) }];
      const notes = notesOf(all.warnings, steps);
      print({
        plain: () => `${sections.map(({ columns, rows }) => tabSeparated([columns, ...rows])).join("\n")}\n${notes}\n`,
        table: () => `${sections.map(({ columns, rows }) => table(columns, rows)).join("\n")}\n${notes}\n`,
        json: () => ({
          keys: all.keys.map((key) => ({ ...key })),
          types: all.types.map((type) => ({ ...type })),
          steps: steps.map((step) => ({ ...step })),
          warnings: all.warnings,
        }),
      });
      if (check !== undefined && steps.some(({ safe }) => !safe)) throw new ExitWith(ExitCode.failed);
    });
  });
}

/** A key ID stands for all its secrets. A misspelled name must not pass as safe. */
function stepsNamed(check: string, { steps }: EncryptionReport): EncryptionStep[] {
  const named = steps.filter(
    (step) => nameOf(step) === check || (step.action === "remove-key" && nameOf(step).startsWith(`${check}:`)),
  );
  if (named.length > 0) return named;
  throw callError(
    `--check ${JSON.stringify(check)}: the store has no trace of that key or encrypted type; --report lists the steps`,
  );
}

function nameOf({ action, target }: EncryptionStep): string {
  return `${action}=${target}`;
}

function rowOf(step: EncryptionStep): string[] {
  return [escapeText(nameOf(step)), step.safe ? "safe" : "blocked", escapeText(step.reasons.join("; "))];
}

function notesOf(warnings: readonly string[], steps: readonly EncryptionStep[]): string {
  const remedies = [...new Set(steps.flatMap((step) => step.remedies))].map((each) => `- ${each}`);
  return [
    ...warnings.map((each) => `Warning: ${each}`),
    ...(remedies.length > 0 ? ["To take a blocked step:", ...remedies, ""] : []),
    NOT_SEEN,
  ]
    .map((line) => escapeText(line))
    .join("\n");
}

function countsOf({ keys, types }: EncryptionReport): { readonly columns: string[]; readonly rows: string[][] }[] {
  return [
    {
      columns: ["KEY", "VALUES", "FOUND IN"],
      rows: keys.map(({ fingerprint, values, foundIn }) => [
        fingerprint,
        String(values),
        escapeText(foundIn.join(", ")),
      ]),
    },
    {
      columns: ["LOCATION", "PLAIN", "ENCRYPTED"],
      rows: types.map(({ location, plain, encrypted }) => [escapeText(location), String(plain), String(encrypted)]),
    },
  ];
}
