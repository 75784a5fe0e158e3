/**
 * Implements the `quorate queue` subcommands, which send, receive and count messages and manage dead letters.
 *
 * Scripts parse the output, so it keeps the older field names `token` (the message ID) and `inLines` (the number of
 * messages in message groups).
 */

import { setImmediate as nextIteration } from "node:timers/promises";
import { type Command, Option } from "commander";
import { bytes } from "../../client/kv/codec.ts";
import type { MessageQueue, QueueMessage, SentMessage } from "../../client/work/interfaces.ts";
import type { Delivery } from "../../client/work/queue/delivery.ts";
import type { QueueOptions } from "../../client/work/queue/queue.ts";
import type { SendOptions, Sent } from "../../client/work/queue/sender.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { byteString, byteStringOfText } from "../../shared/wire/byte-string.ts";
import { warnIgnored } from "../argument-checks.ts";
import { rejectOnBackends } from "../backends/settings.ts";
import { backendsHelp } from "../backends/table.ts";
import { withFeature } from "../backends/with-feature.ts";
import { addClientOptions, type LibraryContext, withQuorate } from "../client-options.ts";
import { backendOf } from "../client-settings.ts";
import { usageError } from "../failure.ts";
import { base64, type JsonObject } from "../format/json.ts";
import { printable, table } from "../format/table.ts";
import { readMessage, readMessageLines } from "../input.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import type { Terminal } from "../terminal.ts";
import { setHelp } from "./help.ts";
import { addPauseAndResume } from "./queue-pause.ts";
import { collectPairs } from "./services-arguments.ts";
import { escapeText, longDuration, tabSeparated, toArray } from "./work-arguments.ts";

type ByteQueue = MessageQueue<Uint8Array>;
type ByteMessage = QueueMessage<Uint8Array> & Partial<Pick<Delivery, "id" | "key">>;

const BUILT_IN_OPTIONS = ["partitions", "lanes", "orderKey", "priority", "id"];

export function addQueue(program: Command, terminal: Terminal): void {
  const queue = program.command("queue");
  setHelp(
    queue,
    "Manage durable message queues. Each message is delivered to one consumer at a time until it is acknowledged.",
    ['quorate queue send mail \'{"to":"ada"}\'', "quorate queue receive mail --follow", "quorate queue stats mail"],
  );
  addList(queue, terminal);
  addStats(queue, terminal);
  addSend(queue, terminal);
  addReceive(queue, terminal);
  addDead(queue, terminal);
  addReplay(queue, terminal);
  addDrop(queue, terminal);
  for (const command of [queue, ...queue.commands]) {
    if (command.name() !== "list") command.addHelpText("after", backendsHelp("queue"));
  }
  addPauseAndResume(queue, terminal, "queue");
}

function withQueue(
  terminal: Terminal,
  command: Command,
  name: string,
  run: (queue: ByteQueue, context: LibraryContext<unknown>) => Promise<void>,
): Promise<void> {
  const partitions = partitionOptions(command);
  rejectOnBackends(command, terminal, BUILT_IN_OPTIONS);
  return withFeature("queue")(terminal, command, {}, async (context) => {
    await run(context.q.queue(name, { codec: bytes, ...partitions }), context);
  });
}

function addPartitions(command: Command): void {
  command
    .option(
      "--partitions <number>",
      "number of partitions; must match the queue's other clients (default: 16)",
      wholeNumber(1),
    )
    .addOption(new Option("--lanes <number>", "older name of --partitions").argParser(wholeNumber(1)).hideHelp());
}

/**
 * Returns the partition count under the option name that the user gave (`partitions` or `lanes`), so that the library's
 * range error uses that name.
 */
function partitionOptions(command: Command): Pick<QueueOptions, "partitions" | "lanes"> {
  const { partitions, lanes } = command.opts<QueueOptions>();
  if (partitions === undefined) return lanes === undefined ? {} : { lanes };
  if (lanes !== undefined && lanes !== partitions) {
    throw usageError(
      `--partitions is ${partitions} but --lanes is ${lanes}: --lanes is an older name of the same flag, so give only --partitions`,
    );
  }
  return { partitions };
}

function addList(queue: Command, terminal: Terminal): void {
  const command = queue.command("list").summary("list queues");
  setHelp(command, "List the queues that have, or recently had, messages.", ["quorate queue list"]);
  addClientOptions(command).action(() => {
    if (backendOf(command, terminal)?.features.includes("queue")) {
      throw usageError(
        '"queue list" is not supported on RabbitMQ, because AMQP cannot list queues: run rabbitmqctl list_queues',
      );
    }
    return withQuorate(terminal, command, {}, async ({ q, print }) => {
      const { listNames } = await import("../../client/kv/list-names.ts");
      const names = await toArray(listNames(q.store, "queue"));
      print({
        plain: () => tabSeparated(names.map((name) => [escapeText(name)])),
        table: () =>
          table(
            ["QUEUE"],
            names.map((name) => [escapeText(name)]),
          ),
        json: () => ({ queues: names }),
      });
    });
  });
}

function addStats(queue: Command, terminal: Terminal): void {
  const command = queue.command("stats").summary("print message counts").argument("<name>", "queue name");
  setHelp(
    command,
    "Print message counts: ready (including held), in ordered message groups, delayed, held by a consumer, and dead-lettered. RabbitMQ reports ready (excluding held), delayed and dead-lettered.",
    ["quorate queue stats mail -w table"],
  );
  addClientOptions(command).action((name: string) =>
    withQueue(terminal, command, name, async (messageQueue, { print, call }) => {
      const length = await messageQueue.length(call);
      const rows = Object.entries(length).map(([kind, count]) => [kind, String(count)]);
      print({
        plain: () => tabSeparated(rows),
        table: () => table(["MESSAGES", "COUNT"], rows),
        json: () => ({ queue: name, ...length }),
      });
    }),
  );
}

interface SendFlags {
  readonly orderKey?: string;
  readonly priority?: number;
  readonly delay?: number;
  readonly id?: string;
  readonly header?: Readonly<Record<string, string>>;
  readonly lines?: boolean;
}

/** The number of messages sent per batch. It is limited because each message in flight takes over 10 KB of memory. */
const SEND_BATCH = 1_000;

function addSend(queue: Command, terminal: Terminal): void {
  const command = queue
    .command("send")
    .summary("send a message")
    .argument("<name>", "queue name")
    .argument("[value]", "message body (default: read from standard input)")
    .option("--order-key <key>", "message group: messages with the same key are delivered in order, one at a time")
    .option("--priority <number>", "priority, from 0 (highest) to 9 (default: 5)", wholeNumber(0))
    .option("--delay <duration>", "delay before delivery", longDuration(0))
    .option("--id <id>", "deduplication ID: repeats within five minutes are ignored")
    .option("--header <name=value>", "message header; repeatable", collectPairs)
    .option("--lines", "send each line of standard input as a message");
  addPartitions(command);
  setHelp(command, "Send a message and print its message ID.", [
    "quorate queue send mail hello",
    "quorate queue send mail --order-key ada --id order-17 < order.json",
    "seq 1000 | quorate queue send numbers --lines",
  ]);
  addClientOptions(command).action(async (name: string, value: string | undefined, flags: SendFlags) => {
    const { orderKey: key, priority, delay: delayMs, id, header: headers, lines = false } = flags;
    const given = { key, priority, delayMs, id, headers };
    const options = Object.fromEntries(
      Object.entries(given).filter(([, option]) => option !== undefined),
    ) as SendOptions;
    if (lines && (value !== undefined || id !== undefined)) {
      throw usageError("--lines reads messages from standard input: remove the value argument and --id");
    }
    const messages = lines ? await readMessageLines(terminal) : [value ?? (await readMessage(terminal))];
    await withQueue(terminal, command, name, async (messageQueue, { print, call }) => {
      const sent: (SentMessage & Partial<Sent>)[] = [];
      for (let start = 0; start < messages.length; start += SEND_BATCH) {
        const batch = messages.slice(start, start + SEND_BATCH).map((message) => Buffer.from(message));
        sent.push(...(await messageQueue.sendAll(batch, { ...options, ...call })));
      }
      print({
        plain: () => tabSeparated(sent.map(({ token, duplicate }) => (duplicate ? [token, "duplicate"] : [token]))),
        table: () =>
          table(
            ["TOKEN", "DUPLICATE"],
            sent.map(({ token, duplicate = false }) => [token, String(duplicate)]),
          ),
        json: () => ({
          queue: name,
          sent: sent.map(({ token, duplicate = false }) => ({ token, duplicate })),
        }),
      });
    });
  });
}

const RECEIVE_BATCH = 64;

interface ReceiveFlags {
  readonly max: number;
  readonly timeout?: number;
  readonly follow?: boolean;
}

function addReceive(queue: Command, terminal: Terminal): void {
  const command = queue
    .command("receive")
    .summary("print messages and acknowledge them")
    .argument("<name>", "queue name")
    .option("--max <number>", "number of messages to receive", wholeNumber(1), 1)
    .option("--timeout <duration>", "maximum time to wait for each message (default: no limit)", longDuration(0))
    .option("--follow", "keep receiving until Ctrl-C");
  addPartitions(command);
  setHelp(
    command,
    "Receive messages, and acknowledge each after printing it. Exits with code 1 if no message arrives within --timeout.",
    ["quorate queue receive mail", "quorate queue receive mail --max 10 --timeout 1s -w json"],
  );
  addClientOptions(command).action(async (name: string, { max, timeout, follow = false }: ReceiveFlags) => {
    if (follow) warnIgnored(terminal, command, ["--max"], "with --follow");
    using interrupt = new Interrupt();
    const { signal } = interrupt;
    await withQueue(terminal, command, name, async (messageQueue, { print }) => {
      const consumer = messageQueue.consumer({ prefetch: follow ? RECEIVE_BATCH : Math.min(max, RECEIVE_BATCH) });
      const call = { signal, ...(timeout === undefined ? {} : { timeoutMs: timeout }) };
      const receiveAll = async (): Promise<void> => {
        for (let remaining = follow ? Number.POSITIVE_INFINITY : max; remaining > 0; ) {
          const messages = await consumer.receive({ max: Math.min(remaining, RECEIVE_BATCH), ...call });
          for (const message of messages) {
            print(messageOutput(message));
            // Yield to the event loop, so that if the output pipe is closed, the process exits before it acknowledges
            // the message. The message is then redelivered.
            await nextIteration();
            await message.ack();
          }
          remaining -= messages.length;
        }
      };
      try {
        await stayAlive(receiveAll());
      } catch (error) {
        if (!signal.aborted) throw error;
      } finally {
        await consumer.close();
      }
    });
  });
}

function messageOutput({
  token,
  attempt,
  id = null,
  key = null,
  headers,
  value,
}: ByteMessage): ReturnType<typeof outputOf> {
  const fields: JsonObject = { token, attempt, id, key, headers: { ...headers } };
  return outputOf(
    value,
    fields,
    [escapeText(token), String(attempt), escapeText(id ?? ""), escapeText(key ?? "")],
    COLUMNS,
  );
}

const COLUMNS = ["TOKEN", "ATTEMPT", "ID", "KEY", "VALUE"];

function outputOf(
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

function addDead(queue: Command, terminal: Terminal): void {
  const command = queue
    .command("dead")
    .summary("list dead letters")
    .argument("<name>", "queue name")
    .option("--limit <number>", "maximum number to list (default: all)", wholeNumber(1));
  setHelp(
    command,
    "List dead letters (messages that were rejected or ran out of attempts): message ID, time, attempts, reason and body.",
    ["quorate queue dead mail -w table"],
  );
  addClientOptions(command).action((name: string, { limit = Number.POSITIVE_INFINITY }: { readonly limit?: number }) =>
    withQueue(terminal, command, name, async (messageQueue, { print }) => {
      let remaining = limit;
      for await (const { token, at, attempts, reason, value } of messageQueue.deadLetters.list()) {
        if (remaining-- <= 0) return;
        const when = new Date(at).toISOString();
        const row = [escapeText(token), when, String(attempts), escapeText(reason)];
        const output = outputOf(value, { token, at: when, attempts, reason }, row, DEAD_LETTER_COLUMNS);
        const shown = printable(byteString(value ?? new Uint8Array()));
        print({ ...output, plain: () => tabSeparated([[...row, shown]]) });
      }
    }),
  );
}

const DEAD_LETTER_COLUMNS = ["TOKEN", "WHEN", "ATTEMPTS", "REASON", "VALUE"];

function addReplay(queue: Command, terminal: Terminal): void {
  const command = queue
    .command("replay")
    .summary("requeue dead letters")
    .argument("<name>", "queue name")
    .argument("[message-id]", "message ID, from quorate queue dead")
    .option("--all", "requeue all dead letters");
  setHelp(command, "Move dead letters back to the queue and reset their attempt counts.", [
    "quorate queue replay mail 0c5e7f2c3ba8002k9r7vxq4h1zd",
    "quorate queue replay mail --all",
  ]);
  addClientOptions(command).action(
    (name: string, messageId: string | undefined, { all = false }: { readonly all?: boolean }) => {
      if (all === (messageId !== undefined)) throw usageError("replay requires either a message ID or --all");
      return withQueue(terminal, command, name, async (messageQueue, { print }) => {
        const messageIds = messageId === undefined ? [] : [messageId];
        if (all) for await (const letter of messageQueue.deadLetters.list()) messageIds.push(letter.token);
        let count = 0;
        for (const id of messageIds) if (await messageQueue.deadLetters.replay(id)) count += 1;
        if (!all && count === 0)
          throw usageError(`dead letter ${JSON.stringify(messageId)} not found: list them with quorate queue dead`);
        print({
          plain: () => `${count} replayed\n`,
          table: () => table(["REPLAYED"], [[String(count)]]),
          json: () => ({ queue: name, replayed: count }),
        });
      });
    },
  );
}

function addDrop(queue: Command, terminal: Terminal): void {
  const command = queue
    .command("drop")
    .summary("delete a dead letter")
    .argument("<name>", "queue name")
    .argument("<message-id>", "message ID, from quorate queue dead");
  setHelp(command, "Delete a dead letter permanently.", ["quorate queue drop mail 0c5e7f2c3ba8002k9r7vxq4h1zd"]);
  addClientOptions(command).action((name: string, messageId: string) =>
    withQueue(terminal, command, name, async (messageQueue, { print }) => {
      if (!(await messageQueue.deadLetters.drop(messageId))) {
        throw usageError(`dead letter ${JSON.stringify(messageId)} not found: list them with quorate queue dead`);
      }
      print({
        plain: () => byteStringOfText(`${messageId} dropped\n`),
        table: () => table(["DROPPED"], [[escapeText(messageId)]]),
        json: () => ({ queue: name, dropped: messageId }),
      });
    }),
  );
}
