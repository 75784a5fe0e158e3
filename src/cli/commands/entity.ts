/** Implements the `quorate entity` subcommands: `list`, `get`, `watch` and `erase`. */
import type { Command } from "commander";
import {
  describeEntity,
  type EntityView,
  entityTypeRow,
  eraseStored,
  isEntityType,
  listEntities,
  listEntityTypes,
  readEntity,
  readMessages,
  watchEntity,
} from "../../entities/operations.ts";
import { GrpcStatus, type QuorateError } from "../../errors.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import type { Operator } from "../../work/operations.ts";
import { addClientOptions, type LibraryContext, withQuorate } from "../client-options.ts";
import { callError, usageError } from "../failure.ts";
import { table } from "../format/table.ts";
import { followOutages } from "../outages.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { type Terminal, warn } from "../terminal.ts";
import { entityOutput, listOutput, typesOutput } from "./entity-output.ts";
import { setHelp } from "./help.ts";
import { addKeysFile, decryptionKeys } from "./task-step.ts";
import { jsonText } from "./work-arguments.ts";

type Context = LibraryContext & Operator;

interface ListFlags {
  readonly prefix?: string;
  readonly limit?: number;
}

const MAX_MESSAGES = 1_000;
/** Plain output is printed in parts, so that a list of any length fits in memory. */
const ROWS_PER_PRINT = 500;
const KEYS_HINT = "this command reads keys from --encryption-keys-file or QUORATE_ENCRYPTION_KEYS";

export function addEntity(program: Command, terminal: Terminal): void {
  const entity = program.command("entity");
  setHelp(entity, "Inspect and erase the entities of q.entities. These commands run no method and no alarm.", [
    "quorate entity list -w table",
    "quorate entity get wallet ada",
  ]);
  const run = async (command: Command, action: (context: Context) => Promise<void>): Promise<void> => {
    const keys = command.name() === "erase" ? undefined : await decryptionKeys(terminal, command);
    await withQuorate(terminal, command, {}, (context) => action({ ...context, call: context.call ?? {}, keys }));
  };
  const forOne = (name: string, summary: string): Command =>
    entity.command(name).summary(summary).argument("<type>", "entity type").argument("<key>", "the entity's key");

  const list = entity
    .command("list")
    .summary("list entity types, or entities")
    .argument("[type]", "entity type")
    .option("--prefix <prefix>", "only keys that start with this")
    .option("--limit <count>", "maximum number of entities", wholeNumber(1));
  setHelp(
    addKeysFile(list, "states"),
    "List the entity types with their numbers of entities, workers, and pending and failed messages. With a type, list its entities: key, next alarm, and whole state as JSON.",
    ["quorate entity list -w table", "quorate entity list wallet --prefix eu- --limit 20"],
  );
  addClientOptions(list).action((type: string | undefined, flags: ListFlags) => {
    if (type === undefined && (flags.prefix ?? flags.limit) !== undefined)
      throw usageError("--prefix and --limit need an entity type");
    return run(list, (context) => (type === undefined ? printTypes(context) : printEntities(context, type, flags)));
  });

  const get = addKeysFile(forOne("get", "print an entity's state, alarms and messages"), "the entity");
  setHelp(
    get,
    "Print an entity's whole state as JSON, its alarms with their failures, and the pending or failed messages from and to it. Exit with 1 if it is not stored, or cannot be read.",
    ["quorate entity get wallet ada", "quorate entity get lot 7 -w json"],
  );
  addClientOptions(get).action((type: string, key: string) => run(get, (context) => printEntity(context, type, key)));

  const watch = addKeysFile(forOne("watch", "print an entity after each change"), "the entity");
  setHelp(
    watch,
    "Print an entity as list does, at once and after each change, until Ctrl-C. Changes in quick succession can be merged. JSON output has one object on each line.",
    ["quorate entity watch lot 7"],
  );
  addClientOptions(watch).action((type: string, key: string) =>
    stayAlive(run(watch, (context) => followEntity(context, type, key))),
  );

  const erase = forOne("erase", "delete an entity");
  setHelp(
    erase,
    "Delete an entity's state, alarms and call IDs permanently, without running a method. Its tasks and messages stay, and can create it again. Print 1 if it was stored, and otherwise 0.",
    ["quorate entity erase wallet ada"],
  );
  addClientOptions(erase).action((type: string, key: string) => run(erase, (context) => eraseOne(context, type, key)));
}

async function printTypes(context: Context): Promise<void> {
  const rows = [];
  for (const name of (await listEntityTypes(context)).names) rows.push(await entityTypeRow(name, context));
  context.print(typesOutput(rows));
}

async function printEntities(context: Context, type: string, { prefix, limit }: ListFlags): Promise<void> {
  const { terminal, format, print } = context;
  if (!(await isEntityType(type, context))) throw unknownType(type);
  const rows: EntityView[] = [];
  let [count, isKeyMissing] = [0, false];
  for await (const view of listEntities(type, { prefix }, context)) {
    isKeyMissing ||= "unreadable" in view && view.isKeyMissing;
    if (rows.push(view) === ROWS_PER_PRINT && format === "plain") {
      print(listOutput(type, rows.splice(0)));
      await terminal.drained?.(0);
    }
    if (++count === limit) break;
  }
  print(listOutput(type, rows));
  if (isKeyMissing) warn(terminal, `some entities are encrypted: ${KEYS_HINT}`);
}

async function printEntity(context: Context, type: string, key: string): Promise<void> {
  const view = await readEntity(type, key, context);
  if (!(await isEntityType(type, context))) throw unknownType(type);
  if (view !== null) requireReadable(type, view);
  const { messages, omitted } = await readMessages(type, key, context, MAX_MESSAGES);
  if (view !== null || messages.length > 0) context.print(entityOutput(type, key, view, { messages, omitted }));
  for (const each of omitted) warn(context.terminal, `the output leaves out ${each}`);
  if (view === null) throw callError(`${describeEntity(type, key)} is not stored`, GrpcStatus.notFound);
}

async function followEntity(context: Context, type: string, key: string): Promise<void> {
  const { q, terminal, print } = context;
  if (!(await isEntityType(type, context))) warn(terminal, `the store has no entity of the type ${jsonText(type)} yet`);
  void followOutages(q, (why) => {
    if (why !== null) terminal.err(`watch interrupted, reconnecting: ${why}\n`);
  });
  for await (const view of watchEntity(type, key, context, new AbortController().signal)) {
    if (view !== null) requireReadable(type, view);
    const { json } = entityOutput(type, key, view);
    print({ ...listOutput(type, [view ?? { key }]), json });
    await terminal.drained?.(0);
  }
}

async function eraseOne(context: Context, type: string, key: string): Promise<void> {
  const isStored = (await readEntity(type, key, context)) !== null;
  // The key is then an application's own.
  if (isStored && !(await isEntityType(type, context))) throw unknownType(type);
  await eraseStored(type, key, context);
  if (!isStored && context.format !== "json")
    warn(context.terminal, `${describeEntity(type, key)} was not stored; any call IDs of it are deleted`);
  const erased = Number(isStored);
  context.print({
    plain: () => `${erased} erased\n`,
    table: () => table(["ERASED"], [[String(erased)]]),
    json: () => ({ erased }),
  });
}

function requireReadable(type: string, view: EntityView): void {
  if (!("unreadable" in view)) return;
  const subject = describeEntity(type, view.key);
  if (view.isKeyMissing) throw callError(`${subject} is ${view.unreadable}: ${KEYS_HINT}`);
  throw callError(view.unreadable.startsWith(subject) ? view.unreadable : `${subject}: ${view.unreadable}`);
}

function unknownType(type: string): QuorateError {
  const message = `the store has no entity of the type ${jsonText(type)}: check the name with "quorate entity list"`;
  return callError(message, GrpcStatus.notFound);
}
