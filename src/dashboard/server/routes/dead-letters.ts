/** Defines the routes that list, replay and delete the dead letters of a queue, or of a topic's consumer group. */

import type { DeadLetter, DeadLetters, TopicDeadLetter, TopicDeadLetters } from "../../../index.ts";
import { required, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { deadLetterCount, isSameDeadLetter, revisionOfDeadLetters } from "../../../work/operations.ts";
import { bytesToShow } from "../encryption.ts";
import { type Action, action, type Context, changed, IN_THE_WRITE, type Query, query } from "../route.ts";
import { AS_OF, type AsOf } from "./as-shown.ts";
import { type Payload, previewBytes } from "./payload.ts";
import { openTopic } from "./topics.ts";
import { PAGE_SIZE, type Rows } from "./work-lists.ts";

/** `name` is a topic if `group` is given, and otherwise a queue. */
export interface DeadLetterSource {
  readonly name: string;
  readonly group?: string;
}

export interface DeadLetterRow extends AsOf {
  /** The message ID in a queue, or the offset in a topic. */
  readonly id: string;
  readonly key: string | null;
  readonly reason: string;
  readonly at: number;
  readonly attempts: number;
  readonly body: Payload | null;
}

export interface Settlement extends DeadLetterSource, AsOf {
  readonly operation: "replay" | "drop";
}

const SOURCE: Spec<DeadLetterSource> = { name: required(is.text), group: is.text };
const SETTLEMENT: Spec<Settlement> = { ...SOURCE, ...AS_OF, operation: required(is.oneOf("replay", "drop")) };
/** A page ends early after this many bytes of message bodies. */
const PAGE_BYTES = 8 * 1024 * 1024;

type Row = Omit<DeadLetterRow, "asOf">;
type Letters = DeadLetters<Uint8Array> | TopicDeadLetters<Uint8Array>;

async function open({ name, group }: DeadLetterSource, context: Context): Promise<Letters> {
  if (group === undefined) return context.q.queue(name).raw().deadLetters;
  return (await openTopic(name, context)).topic.group(group).deadLetters;
}

function rowOf(letter: DeadLetter<Uint8Array> | TopicDeadLetter<Uint8Array>, context: Context): Row {
  const { key, reason, at, attempts, value } = letter;
  return {
    id: "messageId" in letter ? letter.messageId : letter.offset,
    key,
    // Another client may have stored a reason of any type.
    reason: typeof reason === "string" ? bytesToShow(Buffer.from(reason), context).toString() : reason,
    at,
    attempts,
    body: value && { ...previewBytes(bytesToShow(value, context)), size: value.length },
  };
}

async function readPage(letters: Letters, after: string, context: Context): Promise<Rows<Row>> {
  const rows: Row[] = [];
  let size = 0;
  for await (const letter of letters.list({ ...context.call, after })) {
    if (rows.length === PAGE_SIZE || size >= PAGE_BYTES) return { rows, next: rows.at(-1)?.id ?? null };
    rows.push(rowOf(letter, context));
    size += letter.value?.length ?? 0;
  }
  return { rows, next: null };
}

export const listDeadLetters: Query<DeadLetterSource & { after?: string }, Rows<DeadLetterRow>> = query(
  { ...SOURCE, after: is.text },
  async ({ after = "", ...source }, context) => {
    const letters = await open(source, context);
    const { rows, next } = await readPage(letters, after, context);
    const asOf = await revisionOfDeadLetters(letters, context);
    return { rows: rows.map((row) => ({ ...row, asOf })), next };
  },
);

export const countDeadLetters: Query<DeadLetterSource, AsOf & { count: number }> = query(
  SOURCE,
  async (source, context) => deadLetterCount(await open(source, context), context),
);

const isSettled = (id: string): string => `dead letter ${id} was replayed or dropped since it was shown`;

export const settleDeadLetter: Action<Settlement & { id: string }, null> = action(
  { ...SETTLEMENT, id: required(is.nonEmptyText) },
  async ({ id, asOf, ...source }, context) =>
    (await isSameDeadLetter(await open(source, context), id, asOf, context)) ? undefined : isSettled(id),
  async ({ operation, id, ...source }, context) => {
    if (!(await (await open(source, context))[operation](id))) throw changed(isSettled(id));
    return null;
  },
);

/** Returns how many were settled. Letters that have arrived since `asOf` are kept. */
export const settleAllDeadLetters: Action<Settlement, number> = action(
  SETTLEMENT,
  IN_THE_WRITE,
  async ({ operation, asOf, ...source }, context) => {
    const letters = await open(source, context);
    return await letters[operation === "replay" ? "replayAllAsOf" : "purgeAsOf"](asOf, context.call);
  },
);
