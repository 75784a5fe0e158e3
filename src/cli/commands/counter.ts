/** Implements the `quorate counter` subcommands: `get`, `add` and `set`. */
import { type Command, InvalidArgumentError } from "commander";
import type { CallOptions } from "../../client/connection/store.ts";
import { KEEP_LAYOUT } from "../../client/coordination/counter-options.ts";
import type { DistributedCounter } from "../../client/coordination/interfaces.ts";
import { backendsHelp } from "../backends/table.ts";
import { withFeature } from "../backends/with-feature.ts";
import { addClientOptions } from "../client-options.ts";
import type { JsonObject } from "../format/json.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";

export function addCounter(program: Command, terminal: Terminal): void {
  const counter = program.command("counter");
  setHelp(
    counter,
    "Read and update distributed counters. On a Quorate or etcd cluster, values are integers of any size, and each addition is applied exactly once.",
    ["quorate counter add visits", "quorate counter get visits"],
  );

  const get = counter.command("get").summary("print a counter's value").argument("<name>", "counter name");
  setHelp(get, "Print a counter's value. A new counter is 0.", ["quorate counter get visits"]);
  addClientOptions(get).action((name: string) =>
    runCounterOperation(terminal, get, name, (target, call) => target.get(call)),
  );

  const add = counter
    .command("add")
    .summary("add to a counter")
    .argument("<name>", "counter name")
    .argument("[number]", "amount to add, which may be negative (default: 1)", parseBigInt);
  setHelp(add, "Add to a counter and print the new value.", [
    "quorate counter add visits",
    "quorate counter add visits -5",
  ]);
  addClientOptions(add).action((name: string, number: bigint | undefined) =>
    runCounterOperation(terminal, add, name, (target, call) => target.add(number, call)),
  );

  const set = counter
    .command("set")
    .summary("set a counter's value")
    .argument("<name>", "counter name")
    .argument("<number>", "new value", parseBigInt);
  setHelp(set, "Set a counter and print its previous value.", ["quorate counter set visits 0"]);
  addClientOptions(set).action((name: string, number: bigint) =>
    runCounterOperation(terminal, set, name, (target, call) => target.set(number, call), { set: number }),
  );
  for (const command of [counter, get, add, set]) command.addHelpText("after", backendsHelp("counter"));
}

/** Parses an integer of up to 1,000 digits. */
function parseBigInt(text: string): bigint {
  if (!/^[+-]?\d{1,1000}$/.test(text)) throw new InvalidArgumentError("It must be a whole number.");
  return BigInt(text.replace(/^\+/, ""));
}

/**
 * Runs an operation on a counter and prints its result.
 * @param update the new value, for `set`. The operation's result is then labelled as the previous value.
 */
function runCounterOperation(
  terminal: Terminal,
  command: Command,
  name: string,
  run: (counter: DistributedCounter, call?: CallOptions) => Promise<bigint>,
  update?: { readonly set: bigint },
): Promise<void> {
  return withFeature("counter")(terminal, command, {}, async ({ q, call, print }) => {
    const result = await run(q.counter(name, KEEP_LAYOUT), call);
    const json: JsonObject = update === undefined ? { value: result } : { value: update.set, previous: result };
    print({
      plain: () => `${result}\n`,
      table: () => table(["NAME", update === undefined ? "VALUE" : "PREVIOUS"], [[name, String(result)]]),
      json: () => ({ name, ...json }),
    });
  });
}
