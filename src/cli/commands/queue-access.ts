/** Opens a queue and formats its messages, for the `quorate queue` subcommands. */

import type { Command } from "commander";
import { bytes } from "../../client/kv/codec.ts";
import type { MessageQueue, QueueOptions } from "../../core.ts";
import { byteString } from "../../shared/wire/byte-string.ts";
import { rejectOnBackends } from "../backends/settings.ts";
import { withFeature } from "../backends/with-feature.ts";
import type { LibraryContext, Output } from "../client-options.ts";
import { base64, type JsonObject } from "../format/json.ts";
import { printable, table } from "../format/table.ts";
import { wholeNumber } from "../parse-arguments.ts";
import type { Terminal } from "../terminal.ts";

const BUILT_IN_OPTIONS = ["partitions", "orderKey", "priority", "id", "debounce", "debounceKey"];

export function withQueue(
  terminal: Terminal,
  command: Command,
  name: string,
  run: (queue: MessageQueue<Uint8Array>, context: LibraryContext<unknown>) => Promise<void>,
): Promise<void> {
  const { partitions } = command.opts<QueueOptions>();
  rejectOnBackends(command, terminal, BUILT_IN_OPTIONS);
  return withFeature("queue")(terminal, command, {}, async (context) => {
    await run(context.q.queue(name, { codec: bytes, ...(partitions !== undefined && { partitions }) }), context);
  });
}

export function addPartitions(command: Command): void {
  command.option(
    "--partitions <number>",
    "number of partitions; must match the queue's other clients (default: 16)",
    wholeNumber(1),
  );
}

export function outputOf(
  value: Uint8Array | null,
  fields: JsonObject,
  cells: readonly string[],
  headings: readonly string[],
): { readonly plain: () => string; readonly table: () => string; readonly json: () => JsonObject } {
  const text = byteString(value ?? new Uint8Array());
  return {
    plain: () => `${text}\n`,
    table: () => table(headings, [[...cells, printable(text)]]),
    json: () => ({ ...fields, value: base64(text) }),
  };
}

export function countOutput(name: string, done: string, count: number): Output {
  return {
    plain: () => `${count} ${done}\n`,
    table: () => table([done.toUpperCase()], [[String(count)]]),
    json: () => ({ queue: name, [done]: count }),
  };
}
