/**
 * `txn list|show|resolve`: inspects and resolves distributed transactions. `txn` itself is etcdctl's subcommand,
 * defined in `kv.ts`.
 */

import type { Command } from "commander";
import { escapeControls } from "../../shared/arguments/control-characters.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { TransactionView } from "../../transactions/coordinator/operations.ts";
import type { ThreePhaseOperations } from "../../transactions/three-phase/operations.ts";
import { addClientOptions, asUsageError, createCommandContext, type Output, withQuorate } from "../client-options.ts";
import { connectionOf } from "../client-settings.ts";
import { usageError } from "../failure.ts";
import type { Json } from "../format/json.ts";
import { table } from "../format/table.ts";
import { type Terminal, warn } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { collectValues } from "./services-arguments.ts";

interface ResolveFlags {
  readonly commit?: boolean;
  readonly abort?: boolean;
  readonly note?: string;
  readonly without?: readonly string[];
}

/** Adds `list`, `show` and `resolve` to the existing `txn` subcommand. */
export function addTransactions(program: Command, terminal: Terminal): void {
  const txn = program.commands.find((command) => command.name() === "txn");
  if (txn === undefined) return;
  addList(txn, terminal);
  addShow(txn, terminal);
  addResolve(txn, terminal);
}

function addList(txn: Command, terminal: Terminal): void {
  const command = txn.command("list").summary("list in-flight and in-doubt distributed transactions");
  setHelp(
    command,
    "List in-flight and in-doubt distributed transactions: " +
      "name, state, age, votes, pending participants and coordinator session. " +
      "Short-lived transactions may not appear. Three-phase transactions are recorded in their participants: " +
      "use --participants, which also works while the cluster is down.",
    ["quorate txn list -w table", "quorate txn list --participants participants.js"],
  );
  addSourceOptions(command).action(() => queryAndPrint(terminal, command, (source) => source.list()));
}

function addShow(txn: Command, terminal: Terminal): void {
  const command = txn
    .command("show")
    .summary("show a distributed transaction")
    .argument("<name>", "transaction name, from quorate txn list");
  setHelp(
    command,
    "Show a distributed transaction. A finished one is available for as long as its outcome is retained.",
    ["quorate txn show quorate-1f3b5a7c9d2e4f60-694d8a1c0b2e5f01-1-7 -w json"],
  );
  addSourceOptions(command).action((name: string) =>
    queryAndPrint(terminal, command, async (source) => [await source.show(name)]),
  );
}

function addResolve(txn: Command, terminal: Terminal): void {
  const command = txn
    .command("resolve")
    .summary("commit or abort an in-doubt transaction manually")
    .argument("<name>", "transaction name, from quorate txn list")
    .option("--commit", "commit the transaction")
    .option("--abort", "abort the transaction")
    .option("--note <text>", "reason to store in the audit record", "")
    .option(
      "--without <participant>",
      "with --commit, in two-phase commit: skip a participant that you have checked or repaired manually; repeatable",
      collectValues,
    );
  setHelp(
    command,
    "Record the outcome of a transaction whose coordinator is gone. " +
      "Fails if that conflicts with a recorded outcome or vote. " +
      "Before --commit, check that every participant has prepared or committed. A three-phase transaction needs " +
      "--participants and a reachable majority of them, and only the outcome that their states require is accepted.",
    [
      'quorate txn resolve quorate-1f3b5a7c9d2e4f60-694d8a1c0b2e5f01-1-7 --abort --note "stock was restored"',
      "quorate txn resolve NAME --commit --participants participants.js",
    ],
  );
  addSourceOptions(command).action((name: string, { commit, abort, note = "", without = [] }: ResolveFlags) => {
    if ((commit === true) === (abort === true))
      throw usageError("txn resolve requires exactly one of --commit and --abort");
    if (abort === true && without.length > 0)
      throw usageError("--without requires --commit: an abort does not wait for participants");
    if (note !== "" && command.getOptionValue("participants") !== undefined)
      warn(terminal, "--note is not stored with --participants: record the reason elsewhere");
    const outcome = commit === true ? "committed" : "aborted";
    return queryAndPrint(terminal, command, async (source) => [await source.resolve(name, outcome, { note, without })]);
  });
}

function addSourceOptions(command: Command): Command {
  return addClientOptions(
    command.option(
      "--participants <file>",
      "for three-phase commit, also while the cluster is down: a module whose default export is an array of participants, or of async functions that return one",
    ),
  );
}

/**
 * Runs `query` against the cluster, or against the participants if `--participants` is given, and prints the result.
 */
async function queryAndPrint(
  terminal: Terminal,
  command: Command,
  query: (source: Pick<ThreePhaseOperations, "list" | "show" | "resolve">) => Promise<readonly TransactionView[]>,
): Promise<void> {
  const { participants: file } = command.opts<{ readonly participants?: string }>();
  if (file === undefined) {
    return await withQuorate(terminal, command, {}, async ({ q, print }) =>
      print(output(await query(q.transactions), Date.now())),
    );
  }
  const { print } = createCommandContext(terminal, command);
  const { withParticipants } = await import("./transactions-participants.ts");
  try {
    print(output(await withParticipants(file, connectionOf(command, terminal), terminal, query), Date.now()));
  } catch (error) {
    throw asUsageError(error);
  }
}

const COLUMNS = ["NAME", "STATE", "AGE", "VOTES", "WAITING", "OWNER", "BY", "NOTE"];

function output(views: readonly TransactionView[], now: number): Output {
  return {
    plain: () => views.map((view) => byteStringOfText(`${rowOf(view, now).join("\t")}\n`)).join(""),
    table: () =>
      table(
        COLUMNS,
        views.map((view) => rowOf(view, now)),
      ),
    json: () => ({ transactions: views.map(jsonOf) }),
  };
}

function rowOf(
  { name, state, at, votes, waiting, owner, ownerLives, by, note, participants }: TransactionView,
  now: number,
): string[] {
  const age = at === null ? "" : `${Math.max(0, Math.round((now - at) / 1_000))}s`;
  const voted = Object.entries(participants ?? votes).map(([participant, vote]) => `${participant}=${vote}`);
  const coordinator = owner === null ? "" : `${owner}${ownerLives ? "" : " (gone)"}`;
  return [name, state, age, voted.join(","), waiting.join(","), coordinator, by ?? "", note].map((text) =>
    escapeControls(text),
  );
}

function jsonOf(view: TransactionView): Json {
  const { name, state, at, votes, waiting, owner, ownerLives, by, note, protocol, participants } = view;
  const threePhase = protocol === "3pc" ? { protocol, participants: { ...participants } } : {};
  return { name, state, at, votes: { ...votes }, waiting: [...waiting], owner, ownerLives, by, note, ...threePhase };
}
