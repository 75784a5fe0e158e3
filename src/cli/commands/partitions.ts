/** Implements the `quorate partitions` subcommands: `list` and `owner`. */
import type { Command } from "commander";
import type { Store } from "../../client/connection/store.ts";
import { OperationContext } from "../../client/context/operation-context.ts";
import { partitionOfKey } from "../../client/coordination/partitions/layout.ts";
import { type ProcessReport, readOwners, readProcesses } from "../../client/coordination/partitions/owner-report.ts";
import { listSets, type Ownership, readOwnership } from "../../client/coordination/partitions/ownership.ts";
import { GrpcStatus } from "../../errors.ts";
import { addClientOptions, type LibraryContext, withQuorate } from "../client-options.ts";
import { callError } from "../failure.ts";
import { table } from "../format/table.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { escapeText, jsonText, tabSeparated } from "./work-arguments.ts";

const NO_PROCESS: ProcessReport = { instanceId: null, value: null, partitions: [], failing: [] };

export function addPartitions(program: Command, terminal: Terminal): void {
  const partitions = program.command("partitions");
  setHelp(partitions, "Show which processes own the partitions of q.partitions().", [
    "quorate partitions list -w table",
    "quorate partitions owner rooms lobby",
  ]);

  const list = partitions
    .command("list")
    .summary("list the processes of each set of partitions")
    .argument("[name]", "only this set, which needs no permission for the others");
  setHelp(
    list,
    "Print a line for each process of each set: the set's name, its count and its unowned partitions, and then the process's instanceId, its value, and how many partitions it owns and how many of those are failing. The JSON has their numbers.",
    ["quorate partitions list -w table", "quorate partitions list rooms -w json"],
  );
  addClientOptions(list).action((name: string | undefined) =>
    withQuorate(terminal, list, {}, (context) => printSets(context, name)),
  );

  const owner = partitions
    .command("owner")
    .summary("print the owner of a key")
    .argument("<name>", "name of the set")
    .argument("<key>", "key, as passed to call()");
  setHelp(
    owner,
    "Print the key's partition, its owner's instanceId, value, fencing token and lease, and the error if its handler is failing. Exit with 1 if it has no owner.",
    ["quorate partitions owner rooms lobby", "quorate partitions owner carts ada@example.com -w json"],
  );
  addClientOptions(owner).action((name: string, key: string) =>
    withQuorate(terminal, owner, {}, (context) => printOwner(context, name, key)),
  );
}

async function printSets({ q: { store }, print }: LibraryContext, selected: string | undefined): Promise<void> {
  const sets: (Pick<Ownership, "name" | "count" | "unowned"> & { readonly processes: ProcessReport[] })[] = [];
  for await (const set of selected === undefined ? allSets(store) : [await requireSet(store, selected)]) {
    const processes = await readProcesses(store, set, {});
    // Counted again, so that the figures are of one revision.
    const owned = processes.reduce((sum, { partitions }) => sum + partitions.length, 0);
    sets.push({ name: set.name, count: set.count, unowned: Math.max(0, set.count - owned), processes });
  }
  const rows = sets.flatMap(({ name, count, unowned, processes }) =>
    (processes.length === 0 ? [NO_PROCESS] : processes).map(({ instanceId, value, partitions, failing }) =>
      cellsOf([name, count, unowned, instanceId, value, partitions.length, failing.length]),
    ),
  );
  print({
    plain: () => tabSeparated(rows),
    table: () => table(["NAME", "COUNT", "UNOWNED", "INSTANCE", "VALUE", "OWNED", "FAILING"], rows),
    json: () => ({ sets: sets.map((set) => ({ ...set, processes: set.processes.map((each) => ({ ...each })) })) }),
  });
}

async function printOwner({ q: { store }, print }: LibraryContext, name: string, key: string): Promise<void> {
  const set = await requireSet(store, name);
  const partition = partitionOfKey(key, set.count);
  const [{ owner, failure } = { owner: null }] = await readOwners(store, set, [partition], {});
  if (owner === null) {
    const subject = `the key ${jsonText(key)} is in partition ${partition} of ${jsonText(name)}`;
    throw callError(
      `${subject}, which has no owner: "quorate partitions list" shows the processes`,
      GrpcStatus.unavailable,
    );
  }
  const { instanceId, value, fence, lease } = owner;
  const error = failure === undefined ? null : failure.error || "the process's log has the error";
  const rows = [cellsOf([partition, instanceId, value, fence, lease, error])];
  print({
    plain: () => tabSeparated(rows),
    table: () => table(["PARTITION", "INSTANCE", "VALUE", "FENCE", "LEASE", "ERROR"], rows),
    json: () => ({ name, key, partition, instanceId, value, fence: BigInt(fence), lease, error }),
  });
}

async function* allSets(store: Store): AsyncGenerator<Ownership, void> {
  using ctx = new OperationContext(store.clock);
  for (const name of (await listSets(store, ctx, Number.POSITIVE_INFINITY)).names) {
    const set = await readOwnership(store, name, {});
    if (set !== null) yield set;
  }
}

async function requireSet(store: Store, name: string): Promise<Ownership> {
  const set = await readOwnership(store, name, {});
  if (set !== null) return set;
  const message = `no partitions are named ${jsonText(name)}: check the name with "quorate partitions list"`;
  throw callError(message, GrpcStatus.notFound);
}

function cellsOf(values: readonly (string | number | null)[]): string[] {
  return values.map((value) => escapeText(String(value ?? "-")));
}
