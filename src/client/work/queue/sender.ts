/**
 * Puts messages into a queue. Those of one turn go in one transaction.
 *
 *     id given?   i/<id> absent            ─▶ i/<id> on a lease of the window
 *     key given?  nothing later in its line ─▶ k/<lane>/<key>/<token>      else again, with a later token
 *     delayed?                              ─▶ d/<due>/<token>
 *     else                                  ─▶ m/<lane>/<priority>/<token>
 *     large?      chunks on the sender's lease first; the transaction takes them off it
 */

import { invalidArgument, MISPLACED, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { delay } from "../../../shared/arguments/times.ts";
import type { ByteString, Compare, RequestOp } from "../../../shared/wire/kv.ts";
import type { CallOptions } from "../../connection/store.ts";
import { hasCode, type OperationContext } from "../../context/operation-context.ts";
import { identifier, keyPart } from "../../kv/names.ts";
import { OrderedIds } from "../../kv/ordered-ids.ts";
import { deleteOp, getOp, isAbsent, prefixEnd, putOp, rangeRequest } from "../../kv/requests.ts";
import { isRefusal } from "../../session/errors.ts";
import type { Session, SessionSource } from "../../session/session.ts";
import { SharedState } from "../../session/shared-state.ts";
import { sharedLeases, type TtlLeases } from "../../session/ttl-leases.ts";
import { Combiner, MOST_OPS, type News, type Stepped } from "../../session/txn-batcher.ts";
import { type Chunks, isChunked, putChunks } from "../chunks.ts";
import { messageHeaders } from "../option-rules.ts";
import { withMessageId } from "../result-aliases.ts";
import { Room } from "./capacity.ts";
import { type Envelope, encodeStored } from "./envelope.ts";
import { Handoff } from "./handoff.ts";
import { type Layout, LOWEST_PRIORITY, placeOf } from "./layout.ts";

/** Options of `Queue.send` and `Queue.sendAll`. */
export interface SendOptions extends CallOptions {
  /** Message group. Messages with the same key are delivered one at a time, in the order their sends completed. */
  readonly key?: string;
  /** 0 (highest) to 9; default 5. Cannot be combined with `key`. */
  readonly priority?: number;
  /** Minimum delay before delivery, in ms, measured by the consumers' clocks. */
  readonly delayMs?: number;
  /** Deduplication ID. Within the queue's `dedupeMs`, further sends with this ID from any client are ignored. */
  readonly id?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Messages with the same affinity go to the same consumer, as long as it keeps up. */
  readonly affinity?: string;
}

export const SEND: Spec<SendOptions> = {
  ...is.CALL,
  key: identifier,
  priority: is.integer(0, LOWEST_PRIORITY),
  delayMs: delay,
  id: identifier,
  headers: messageHeaders,
  affinity: is.orNumber(is.string),
  [MISPLACED]: {
    ttl: "queue messages do not expire; submit a task with queueMs instead",
    attempts: "set attempts in q.queue()",
    backoff: "set retry in queue.process()",
  },
};

/** The result of sending a message. */
export interface Sent {
  /** The message ID. Not enumerable, so spreading and JSON omit it. */
  readonly messageId?: string;
  /** Older name of `messageId`. */
  readonly token: string;
  /** True if a message with this deduplication ID was already sent, so nothing was written. */
  readonly duplicate: boolean;
}

/** Writes that are made with the message, if it is taken, and what they depend on. */
export interface Beside {
  readonly compare?: readonly Compare[];
  readonly success: readonly RequestOp[];
  /** Prevents a direct handoff, which could spend the only attempt on a consumer that has just crashed. */
  readonly hasOneAttempt?: boolean;
  /** The message is not in the queue yet, but kept at this key, by who then puts it there. */
  readonly apart?: { readonly key: ByteString; readonly marks: readonly ByteString[] };
}

/** Where a message is going to be when it is ready. */
export interface MessagePlace {
  readonly lane: number;
  readonly priority: number;
  readonly token: ByteString;
  /** It is delayed until then; ms of Unix time. */
  readonly dueMs?: number;
}

export interface SenderOptions {
  readonly maxLength: number;
  readonly dedupeMs: number;
  readonly backlogPrefixes: readonly ByteString[];
}

export const DEFAULT_PRIORITY = 5;
/** Longer than a writer's session, so that no write meets a lease that ended while its outcome was found out. */
const ID_MARGIN_MS = 900_000;

/** Limits the payloads and headers of a batch from `sendInOrder`. */
const BATCH_BYTES = 700_000;

/** What a client's handles of one queue share, whatever their options. */
interface Writer {
  readonly orderedIds: OrderedIds;
  combiner: Combiner | null;
  nextLane: number;
  readonly handoff: Handoff;
  /** Sends in progress. */
  sending: number;
}

const writers = new SharedState<Writer>();
const rooms = new SharedState<Room>();

export class Sender {
  readonly #layout: Layout;
  readonly #sessions: SessionSource;
  readonly #orderedIds: OrderedIds;
  readonly #writer: Writer;
  readonly #ids: TtlLeases;
  readonly #room: Room;

  constructor(layout: Layout, sessions: SessionSource, what: string, options: SenderOptions) {
    this.#layout = layout;
    this.#sessions = sessions;
    const { store } = sessions;
    const { maxLength, dedupeMs, backlogPrefixes } = options;
    this.#room = rooms.get(
      sessions,
      `${maxLength} ${layout.prefix}`,
      () => new Room(store, [...layout.backlogPrefixes, ...backlogPrefixes], what, maxLength),
    );
    this.#writer = writers.get(sessions, layout.prefix, () => ({
      orderedIds: new OrderedIds(store),
      combiner: null,
      nextLane: store.random.uint32(),
      handoff: new Handoff(store, layout),
      sending: 0,
    }));
    this.#orderedIds = this.#writer.orderedIds;
    this.#ids = sharedLeases(store, layout.prefix, dedupeMs, ID_MARGIN_MS);
  }

  /**
   * @param beside also written, in the same transaction
   * @throws QuorateError `QUEUE_FULL`, `OUTCOME_UNKNOWN`
   */
  async send(
    payload: ByteString,
    options: SendOptions,
    ctx: OperationContext,
    beside: (place: MessagePlace) => Beside = nothingBeside,
  ): Promise<Required<Sent>> {
    const { key, id } = options;
    const priority = checkedPriority(options);
    const idKey = id === undefined ? null : this.#layout.id(keyPart(id, "a message's id"));
    const part = key === undefined ? null : keyPart(key, "a message's key");
    await this.#room.take(ctx, waitsForCapacity(options));
    this.#writer.sending += 1;
    try {
      // Not before: a session may end while its sender waits for room.
      const combiner = this.#combinerOf(await this.#sessions.current(ctx.callOptions()));
      return await this.#put({ combiner, ctx, payload, options, priority, idKey, part, beside, followers: [] });
    } finally {
      this.#writer.sending -= 1;
      this.#room.arrived();
    }
  }

  /**
   * Sends messages with one key in array order, and stops at the first failure. Concurrent sends could overtake each other
   * while they wait for chunks or capacity, or retry behind another client. So each batch is one atomic step, and the next
   * starts when it is stored.
   */
  async sendInOrder(
    payloads: readonly ByteString[],
    key: string,
    options: SendOptions,
    ctx: OperationContext,
  ): Promise<Required<Sent>[]> {
    const part = keyPart(key, "a message's key");
    const common = { ctx, options, priority: checkedPriority(options), idKey: null, part, beside: nothingBeside };
    // At most 3 bytes of UTF-8 per character.
    const overhead = 3 * JSON.stringify([this.#layout.prefix, key, part, options.headers]).length;
    const sent: Required<Sent>[] = [];
    while (sent.length < payloads.length) {
      const [payload = "", ...rest] = payloads.slice(sent.length, sent.length + MOST_OPS);
      await this.#room.take(ctx, waitsForCapacity(options));
      const followers: Follower[] = [];
      let bytes = payload.length + overhead;
      for (const next of isChunked(payload) ? [] : rest) {
        bytes += next.length + overhead;
        if (isChunked(next) || bytes > BATCH_BYTES || !this.#room.tryTake()) break;
        followers.push({ payload: next, token: "" });
      }
      try {
        const combiner = this.#combinerOf(await this.#sessions.current(ctx.callOptions()));
        sent.push(await this.#put({ ...common, combiner, payload, followers }));
        for (const { token } of followers) sent.push(withMessageId({ token, duplicate: false }));
      } finally {
        this.#room.arrived(1 + followers.length);
      }
    }
    return sent;
  }

  async #put(sending: Sending): Promise<Required<Sent>> {
    const { combiner, ctx, payload } = sending;
    const token = this.#orderedIds.next();
    const chunks = await putChunks(combiner.session, (n) => this.#layout.chunk(token, n), payload, ctx);
    try {
      return await this.#enter(sending, token, chunks);
    } catch (error) {
      // Of a message that may be there its chunks must be, too.
      if (!hasCode(error, "OUTCOME_UNKNOWN")) void chunks.discard();
      throw error;
    }
  }

  async #enter(
    { combiner, ctx, payload, options, priority, idKey, part, beside, followers }: Sending,
    token: ByteString,
    chunks: Chunks,
  ): Promise<Required<Sent>> {
    const { key, id, delayMs = 0, headers, affinity } = options;
    const lane = this.#lane(part ?? affinity ?? null);
    const at = this.#sessions.store.clock.wallClock();
    const dueMs = delayMs > 0 ? at + delayMs : 0;
    const more = beside({ lane, priority, token, ...(dueMs === 0 ? {} : { dueMs }) });
    const envelope: Envelope = {
      l: lane,
      p: priority,
      at,
      ...(key === undefined ? {} : { k: key }),
      ...(id === undefined ? {} : { i: id }),
      ...(chunks.count === 0 ? {} : { c: chunks.count }),
      ...(headers === undefined ? {} : { h: headers }),
    };
    const value = encodeStored({ envelope, payload: chunks.count === 0 ? payload : "" });
    let idOps = await this.#idOps(idKey, token, ctx);
    for (let place = token; ; place = this.#orderedIds.next()) {
      const entry =
        more.apart === undefined
          ? entryOf(this.#layout, envelope, part, place, token, dueMs)
          : { ...more.apart, compare: [], last: null, news: null };
      const compare = [
        ...(idKey === null ? [] : [isAbsent(idKey)]),
        ...entry.compare,
        ...chunks.compare,
        ...(more.compare ?? []),
      ];
      const success = [putOp(entry.key, value), ...idOps, ...chunks.release, ...more.success];
      for (const follower of followers) {
        follower.token = this.#orderedIds.next();
        const behind = entryOf(this.#layout, envelope, part, follower.token, follower.token, dueMs);
        success.push(putOp(behind.key, encodeStored({ envelope, payload: follower.payload })));
      }
      const failure = [...(idKey === null ? [] : [getOp(idKey)]), ...(entry.last === null ? [] : [entry.last])];
      ctx.throwIfDone();
      const writer = this.#writer;
      const mayHandOff = entry.news !== null && chunks.count === 0 && more.hasOneAttempt !== true;
      const handoff = mayHandOff ? writer.handoff.operation(lane, entry.key, value, writer.sending === 1) : null;
      if (handoff !== null) success.push(handoff);
      const request = { compare, success, failure };
      const step = handoff === null ? { request, marks: entry.marks, news: entry.news } : { request };
      let stepped: Stepped;
      try {
        stepped = await combiner.add(step, ctx);
      } catch (error) {
        if (handoff !== null && isRefusal(error)) {
          writer.handoff.disable();
          continue;
        }
        if (idKey === null || !hasCode(error, "LEASE_NOT_FOUND")) throw error;
        this.#ids.retire();
        idOps = await this.#idOps(idKey, token, ctx);
        continue;
      }
      if (stepped.succeeded) return withMessageId({ token, duplicate: false });
      if (!(await this.#isCrowded(stepped, idKey, entry.last))) {
        void chunks.discard();
        return withMessageId({ token: await this.#firstToken(stepped, idKey), duplicate: true });
      }
    }
  }

  async #idOps(idKey: ByteString | null, token: ByteString, ctx: OperationContext): Promise<readonly RequestOp[]> {
    return idKey === null ? [] : [putOp(idKey, token, await this.#ids.lease(ctx))];
  }

  /** Whether only the line had a later message: the next token is greater than it. */
  async #isCrowded(stepped: Stepped, idKey: ByteString | null, last: RequestOp | null): Promise<boolean> {
    if (last?.type !== "range") return false;
    const { kvs } = await this.#sessions.store.range(last.request);
    const found = kvs[0];
    if (found !== undefined) this.#orderedIds.seen(placeOf(found.key));
    if (idKey === null) return true;
    return (await this.#firstToken(stepped, idKey)) === "";
  }

  /** Of the message that was sent with the id before. */
  async #firstToken(stepped: Stepped, idKey: ByteString | null): Promise<string> {
    if (idKey === null) return "";
    const answered = stepped.responses?.[0];
    if (answered?.type === "range") return answered.result.kvs[0]?.value ?? "";
    return (await this.#sessions.store.range(rangeRequest(idKey))).kvs[0]?.value ?? "";
  }

  #combinerOf(session: Session): Combiner {
    session.store.preferLeader?.();
    if (this.#writer.combiner?.session !== session) {
      // One transaction at a time: what this program sends first is there first.
      this.#writer.combiner = new Combiner(this.#sessions.store, session, this.#layout.writers, 1);
    }
    return this.#writer.combiner;
  }

  #lane(key: ByteString | null): number {
    if (key !== null) return this.#layout.laneOf(key);
    this.#writer.nextLane = (this.#writer.nextLane + 1) % this.#layout.lanes;
    return this.#writer.nextLane;
  }
}

/** A message on its way, with what was checked of its options. */
interface Sending {
  readonly combiner: Combiner;
  readonly ctx: OperationContext;
  readonly payload: ByteString;
  readonly options: SendOptions;
  readonly priority: number;
  readonly idKey: ByteString | null;
  readonly part: ByteString | null;
  readonly beside: (place: MessagePlace) => Beside;
  readonly followers: readonly Follower[];
}

/** A message that is written behind another in the same step. Each attempt to write assigns it a new token. */
interface Follower {
  readonly payload: ByteString;
  token: ByteString;
}

function nothingBeside(): Beside {
  return { success: [] };
}

/** The client's default timeout does not count: it must not turn `QUEUE_FULL` into a wait. */
function waitsForCapacity({ timeoutMs, signal }: CallOptions): boolean {
  return timeoutMs !== undefined || signal !== undefined;
}

/** Where a message is put. */
export interface EntryPlace {
  readonly key: ByteString;
  readonly compare: readonly Compare[];
  readonly marks: readonly ByteString[];
  /** Tells consumers its name, so that they need not look for it. */
  readonly news: News | null;
  /** Reads what stands in the way, if `compare` did not hold. */
  readonly last: RequestOp | null;
}

/**
 * @param place its stamp decides on the order
 * @param token the message's name; differs from `place` only for one that comes into its line later than it was named
 * @param dueMs 0: now
 */
export function entryOf(
  layout: Layout,
  { l: lane, p: priority }: Envelope,
  part: ByteString | null,
  place: ByteString,
  token: ByteString,
  dueMs: number,
): EntryPlace {
  if (dueMs > 0) {
    return { key: layout.delayed(dueMs, token), compare: [], marks: [layout.wake(lane)], news: null, last: null };
  }
  if (part === null) {
    const key = layout.message(lane, priority, token);
    const mark = layout.wake(lane);
    const news = { mark, word: key.slice(layout.ready(lane).length) };
    return { key, compare: [], marks: [mark], news, last: null };
  }
  const line = layout.line(lane, part);
  const end = prefixEnd(line);
  return {
    key: `${line}${place}.${token}`,
    compare: [isAbsent(`${line}${place}`, end)],
    marks: [layout.wake(lane), layout.lineMark(lane, part)],
    news: null,
    last: getOp(`${line}${place}`, { rangeEnd: end, limit: 1, sortOrder: 2, keysOnly: true }),
  };
}

/** Takes all that belongs to a message away, but not the message. */
export function residueOps(layout: Layout, { c: chunks = 0 }: Envelope, token: ByteString): readonly RequestOp[] {
  const prefix = layout.chunks(token);
  return [deleteOp(layout.begun(token)), ...(chunks === 0 ? [] : [deleteOp(prefix, prefixEnd(prefix))])];
}

function checkedPriority({ priority = DEFAULT_PRIORITY, key }: SendOptions): number {
  if (key !== undefined && priority !== DEFAULT_PRIORITY) {
    throw invalidArgument(
      `priority cannot be combined with key ${JSON.stringify(key)}: a message group is delivered in order; remove one option`,
    );
  }
  return priority;
}
