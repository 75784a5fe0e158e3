/** Implements the `quorate saga` subcommands: `list`, `show`, `cancel`, `retry` and `skip`. */
import { type Command, Option } from "commander";
import type { Quorate } from "../../api/quorate.ts";
import type { SagaStatus } from "../../transactions/saga/handle.ts";
import type { SagaState } from "../../transactions/saga/record.ts";
import type { SagaType } from "../../transactions/saga/sagas.ts";
import { addClientOptions, type Output, withQuorate } from "../client-options.ts";
import { callError } from "../failure.ts";
import type { Json } from "../format/json.ts";
import { table } from "../format/table.ts";
import { readJsonArgument } from "../input.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { escapeText, tabSeparated } from "./work-arguments.ts";

interface Flags {
  readonly tcc?: boolean;
  readonly state?: SagaState;
  readonly reason?: string;
  readonly by: string;
  readonly output?: string;
}

type Listed = SagaStatus<unknown> & { readonly type: string };

const STATES: readonly SagaState[] = ["running", "compensating", "stuck", "done", "compensated"];

export function addSaga(program: Command, terminal: Terminal): void {
  const saga = program.command("saga");
  setHelp(saga, "Inspect sagas and TCC transactions, and resolve stuck ones.", ["quorate saga list --state stuck"]);
  addList(saga, terminal);

  const show = subcommand(
    saga,
    "show",
    "show a saga",
    "Show a saga's state and reason. JSON output includes its steps.",
  );
  onSaga(show, terminal, async () => undefined);

  const cancel = subcommand(
    saga,
    "cancel",
    "cancel a saga",
    "Request that a saga is compensated, and print its state.",
  );
  cancel.option("--reason <text>", "reason to record");
  onSaga(cancel, terminal, async (type, id, { reason }) => {
    if (await type.handle(id).cancel(reason === undefined ? {} : { reason })) return;
    throw callError(
      `saga ${JSON.stringify(id)} is past its pivot, stuck at a failed step, or finished: see quorate saga show`,
    );
  });

  const retry = subcommand(saga, "retry", "retry a stuck saga", "Run the failed steps of a stuck saga again.");
  onSaga(withAudit(retry), terminal, (type, id, { by, reason = "retried from the command line" }) =>
    type.operations.retry(id, { by, reason }),
  );

  const description = "Record that a step or compensation of a stuck saga was performed manually.";
  const skip = subcommand(saga, "skip", "skip a step of a stuck saga", description, " charge")
    .argument("<step>", "step name")
    .option("--output <json>", "output of a step after the pivot (default: null)");
  onSaga(withAudit(skip), terminal, async (type, id, { by, reason = "skipped from the command line", output }) => {
    const value = await readJsonArgument(terminal, "--output", output ?? "null");
    await type.operations.skip(id, skip.args[2] ?? "", { by, reason, output: value });
  });
}

function addList(saga: Command, terminal: Terminal): void {
  const command = saga
    .command("list")
    .summary("list sagas")
    .argument("[type]", "saga type (default: all types)")
    .addOption(new Option("--state <state>", "list only sagas in this state").choices(STATES));
  setHelp(command, "List sagas: type, ID, state, start time and reason.", ["quorate saga list --state stuck -w table"]);
  withCommonOptions(command).action((only: string | undefined, flags: Flags) =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      const sagas = sagasOf(q, flags);
      const states = flags.state === undefined ? undefined : [flags.state];
      const found: Listed[] = [];
      for await (const type of only === undefined ? sagas.types() : [only]) {
        for await (const status of sagas.type(type).operations.listPrintable(states)) found.push({ type, ...status });
      }
      print(outputOf(found, { sagas: found }));
    }),
  );
}

function subcommand(saga: Command, name: string, summary: string, description: string, moreArguments = ""): Command {
  const command = saga.command(name).summary(summary).argument("<type>", "saga type").argument("<id>", "saga ID");
  setHelp(command, description, [`quorate saga ${name} order 42${moreArguments}`]);
  return command;
}

/** Makes `command` apply `action` to one saga, and then print that saga. */
function onSaga(
  command: Command,
  terminal: Terminal,
  action: (type: SagaType<unknown, unknown>, id: string, flags: Flags) => Promise<void>,
): void {
  withCommonOptions(command).action((name: string, id: string) =>
    withQuorate(terminal, command, {}, async ({ q, print }) => {
      const flags = command.opts<Flags>();
      const type = sagasOf(q, flags).type(name);
      await action(type, id, flags);
      const status = { type: name, ...(await type.handle(id).printableStatus(true)) };
      print(outputOf([status], status));
      for (const [step, { missing }] of Object.entries(status.steps)) {
        if (missing !== undefined) terminal.err(`step ${step}: ${escapeText(missing)}\n`);
      }
    }),
  );
}

function withCommonOptions(command: Command): Command {
  return addClientOptions(command.option("--tcc", "use TCC transactions instead of sagas"));
}

function withAudit(command: Command): Command {
  return command
    .option("--by <name>", "author for the saga's audit log", "command line")
    .option("--reason <text>", "reason for the saga's audit log");
}

function sagasOf(q: Quorate, { tcc }: Flags): Quorate["sagas" | "tcc"] {
  return tcc === true ? q.tcc : q.sagas;
}

function outputOf(sagas: readonly Listed[], json: object): Output {
  const rows = sagas.map(({ type, id, state, startedAt, reason }) =>
    [type, id, state, new Date(startedAt).toISOString(), reason ?? ""].map(escapeText),
  );
  return {
    plain: () => tabSeparated(rows),
    table: () => table(["TYPE", "ID", "STATE", "STARTED", "REASON"], rows),
    json: () => json as Readonly<Record<string, Json>>,
  };
}
