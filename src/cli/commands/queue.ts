/** Implements the `quorate queue` subcommands, which send, receive, count and purge messages. */

import type { Command } from "commander";
import type { Delivery, QueueMessage, QueuePurgeOptions, Sent, SentMessage } from "../../core.ts";
import { stayAlive } from "../../shared/node/hold-process.ts";
import { warnIgnored } from "../argument-checks.ts";
import { backendsHelp } from "../backends/table.ts";
import { addClientOptions, withQuorate } from "../client-options.ts";
import { backendOf } from "../client-settings.ts";
import { usageError } from "../failure.ts";
import type { JsonObject } from "../format/json.ts";
import { table } from "../format/table.ts";
import { readMessage, readTextLines, warnIfArray } from "../input.ts";
import { wholeNumber } from "../parse-arguments.ts";
import { Interrupt } from "../run-under-lock/interrupt.ts";
import type { Terminal } from "../terminal.ts";
import { untilAborted } from "../until-aborted.ts";
import { setHelp } from "./help.ts";
import { addPartitions, countOutput, outputOf, withQueue } from "./queue-access.ts";
import { addDeadLetters } from "./queue-dead-letters.ts";
import { addPauseAndResume } from "./queue-pause.ts";
import { collectPairs } from "./services-arguments.ts";
import {
  addDebounceOptions,
  debounceOf,
  escapeText,
  longDuration,
  statesOption,
  tabSeparated,
  toArray,
  withoutUndefined,
} from "./work-arguments.ts";

type ByteMessage = QueueMessage<Uint8Array> & Partial<Pick<Delivery, "id" | "key">>;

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
  addDeadLetters(queue, terminal);
  for (const command of [queue, ...queue.commands]) {
    if (command.name() !== "list") command.addHelpText("after", backendsHelp("queue"));
  }
  addPurge(queue, terminal);
  addPauseAndResume(queue, terminal, "queue");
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
  addDebounceOptions(command, "message");
  addPartitions(command);
  setHelp(command, "Send a message and print its message ID.", [
    "quorate queue send mail hello",
    "quorate queue send mail --order-key ada --id order-17 < order.json",
    "seq 1000 | quorate queue send numbers --lines",
  ]);
  addClientOptions(command).action(async (name: string, value: string | undefined, flags: SendFlags) => {
    const { orderKey: key, priority, delay: delayMs, id, header: headers, lines = false } = flags;
    const options = withoutUndefined({ key, priority, delayMs, id, headers, debounce: debounceOf(command) });
    if (lines && (value !== undefined || id !== undefined)) {
      throw usageError("--lines reads messages from standard input: remove the value argument and --id");
    }
    const messages = lines
      ? warnIfArray(terminal, await readTextLines(terminal))
      : [value ?? (await readMessage(terminal))];
    await withQueue(terminal, command, name, async (messageQueue, { print, call }) => {
      const sent: (SentMessage & Partial<Sent>)[] = [];
      for (let start = 0; start < messages.length; start += SEND_BATCH) {
        const batch = messages.slice(start, start + SEND_BATCH).map((message) => Buffer.from(message));
        sent.push(...(await messageQueue.sendAll(batch, { ...options, ...call })));
      }
      print({
        plain: () =>
          tabSeparated(sent.map(({ messageId, duplicate }) => (duplicate ? [messageId, "duplicate"] : [messageId]))),
        table: () =>
          table(
            ["MESSAGE ID", "DUPLICATE"],
            sent.map(({ messageId, duplicate = false }) => [messageId, String(duplicate)]),
          ),
        json: () => ({
          queue: name,
          sent: sent.map(({ messageId, duplicate = false }) => ({ messageId, duplicate })),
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

/** How long after a signal the reader may take to accept the messages that were already received. */
const READER_GRACE_MS = 2_000;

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
    const giveUp = new AbortController();
    signal.addEventListener("abort", () => setTimeout(() => giveUp.abort(), READER_GRACE_MS).unref());
    await withQueue(terminal, command, name, async (messageQueue, { print }) => {
      const consumer = messageQueue.consumer({ prefetch: follow ? RECEIVE_BATCH : Math.min(max, RECEIVE_BATCH) });
      const call = { signal, ...(timeout === undefined ? {} : { timeoutMs: timeout }) };
      let messages: readonly (ByteMessage & Partial<Pick<Delivery<Uint8Array>, "snooze">>)[] = [];
      const receiveAll = async (): Promise<void> => {
        for (let remaining = follow ? Number.POSITIVE_INFINITY : max; remaining > 0;) {
          messages = await consumer.receive({ max: Math.min(remaining, RECEIVE_BATCH), ...call });
          for (const message of messages) {
            print(messageOutput(message));
            // A message that is only in this process's buffer would be lost with it.
            await untilAborted(terminal.written?.(), giveUp.signal);
            await message.ack();
          }
          remaining -= messages.length;
        }
      };
      try {
        await stayAlive(receiveAll());
      } catch (error) {
        // Blocked output must not prevent the requested exit.
        if (signal.aborted) terminal.becomeService?.();
        else if ((error as NodeJS.ErrnoException).code !== "EPIPE") throw error;
      } finally {
        await consumer.close();
        // Messages that were not printed keep their attempt. If this fails, closing the client releases them.
        await Promise.allSettled(messages.filter(({ held }) => held).map(async (message) => await message.snooze?.(0)));
      }
    });
  });
}

function messageOutput({
  messageId,
  attempt,
  id = null,
  key = null,
  headers,
  value,
}: ByteMessage): ReturnType<typeof outputOf> {
  const fields: JsonObject = { messageId, attempt, id, key, headers: { ...headers } };
  return outputOf(
    value,
    fields,
    [escapeText(messageId), String(attempt), escapeText(id ?? ""), escapeText(key ?? "")],
    COLUMNS,
  );
}

const COLUMNS = ["MESSAGE ID", "ATTEMPT", "ID", "KEY", "VALUE"];

function addPurge(queue: Command, terminal: Terminal): void {
  const command = queue
    .command("purge")
    .summary("delete waiting messages")
    .argument("<name>", "queue name")
    .option("--all", "confirm the deletion of every matching message")
    .addOption(statesOption("only messages in this state", ["ready", "delayed"]))
    .option("--limit <number>", "maximum number of messages (default: no limit)", wholeNumber(1));
  setHelp(
    command,
    "Delete the ready and delayed messages permanently. Messages that a consumer holds are kept. To delete dead letters, use quorate queue drop.",
    ["quorate queue purge mail --all", "quorate queue purge mail --state delayed --all"],
  );
  addClientOptions(command).action(
    (name: string, { all, state, limit }: QueuePurgeOptions & { readonly all?: true }) => {
      if (backendOf(command, terminal)?.features.includes("queue"))
        throw usageError('"queue purge" is not supported on RabbitMQ: run rabbitmqctl purge_queue');
      if (all !== true) throw usageError("purge deletes every matching message permanently: confirm with --all");
      return withQuorate(terminal, command, {}, async ({ q, print }) => {
        print(countOutput(name, "purged", await q.queue(name).purge(withoutUndefined({ state, limit }))));
      });
    },
  );
}
