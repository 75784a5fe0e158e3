import type { Message } from "amqplib";
import { decodeBody } from "../../brokers/encoding.ts";
import { storeErrors } from "../../client/connection/errors.ts";
import type { CallOptions } from "../../client/connection/store.ts";
import { hasCode, type OperationContext } from "../../client/context/operation-context.ts";
import type { Codec } from "../../client/kv/codec.ts";
import { encryptionOf } from "../../client/kv/encryption.ts";
import { checkOptions } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import type { DeadLetterQueue } from "../../work/api/interfaces.ts";
import { openReason } from "../../work/encryption/message-encryption.ts";
import type { BulkOptions } from "../../work/storage/bulk.ts";
import { BULK } from "../../work/storage/bulk.ts";
import { single } from "./batch.ts";
import type { QueueContext } from "./context.ts";
import type { RabbitMqDeadLetter } from "./interfaces.ts";
import { headersOf, letterOf, originOf, propertiesOf } from "./properties.ts";
import { encodedPropertiesOf } from "./wire.ts";

const PAGE_BYTES = 32 * 2 ** 20;
/** The approximate memory used by a dead letter, excluding its value and reason. */
const LETTER_BYTES = 256;

export class RabbitDeadLetters<T> implements DeadLetterQueue<RabbitMqDeadLetter<T>> {
  readonly #context: QueueContext;
  readonly #codec: Codec<never, T>;

  constructor(context: QueueContext, codec: Codec<never, T>) {
    this.#context = context;
    this.#codec = codec;
  }

  /**
   * Lists the dead letters. Holds nothing on the broker while it yields, so the caller can replay or drop them while
   * iterating.
   */
  async *list(options?: CallOptions): AsyncGenerator<RabbitMqDeadLetter<T>, void, undefined> {
    options = checkOptions("deadLetters.list", options, is.CALL);
    const listed = new Set<string>();
    for (;;) {
      const { letters, hasMore } = await this.#page(listed, options);
      yield* letters;
      if (!hasMore) return;
      for (const { messageId } of letters) listed.add(messageId);
    }
  }

  replay(messageId: string): Promise<boolean> {
    return this.#remove("replay", messageId);
  }

  drop(messageId: string): Promise<boolean> {
    return this.#remove("drop", messageId);
  }

  replayAll(options?: BulkOptions): Promise<number> {
    return this.#removeAll("replayAll", options);
  }

  purge(options?: BulkOptions): Promise<number> {
    return this.#removeAll("purge", options);
  }

  /** A scan reads only as many letters as the queue had, so a message that fails again is not seen twice. */
  async #removeAll(action: "replayAll" | "purge", options?: BulkOptions): Promise<number> {
    const { limit = Infinity, ...call } = checkOptions(`deadLetters.${action}`, options, BULK);
    const { broker, scanner } = this.#context;
    using ctx = broker.callContext(scanner.description, call);
    let removed = 0;
    if (limit === 0) return 0;
    try {
      await scanner.scan(ctx, async (raw) => {
        if (action === "replayAll") await this.#republish(raw, ctx);
        return ++removed === limit ? "remove" : "removeAndContinue";
      });
    } catch (error) {
      throw removed > 0 ? storeErrors.outcomeUnknown(`deadLetters.${action}`, error as Error) : error;
    }
    return removed;
  }

  async #page(
    listed: ReadonlySet<string>,
    options: CallOptions,
  ): Promise<{ letters: RabbitMqDeadLetter<T>[]; hasMore: boolean }> {
    const { broker, scanner } = this.#context;
    using ctx = broker.callContext(scanner.description, options);
    const letters: RabbitMqDeadLetter<T>[] = [];
    let size = 0;
    const hasMore = await scanner.scan(ctx, (raw) => {
      const { messageId, ...letter } = letterOf(raw);
      if (listed.has(messageId)) return "next";
      const decoded = decodeBody(this.#codec, raw.content);
      const value = "value" in decoded ? decoded.value : null;
      const added = { ...originOf(raw, this.#context.layout), headers: headersOf(raw), properties: propertiesOf(raw) };
      const reason = openReason(encryptionOf(this.#codec), letter.reason);
      letters.push({ messageId, ...letter, reason, value, ...added });
      size += LETTER_BYTES + raw.content.length + (encodedPropertiesOf(raw)?.length ?? letter.reason.length);
      return size < PAGE_BYTES ? "next" : "stop";
    });
    return { letters: letters.sort((a, b) => a.at - b.at), hasMore };
  }

  async #republish(raw: Message, ctx: OperationContext): Promise<void> {
    const { layout, copies, publisherOf } = this.#context;
    const publisher = publisherOf(layout.toMain);
    try {
      await publisher.publish(single(layout.toMain, raw.content, copies.of(raw, { attempts: 0 })), ctx);
    } catch (error) {
      if (!hasCode(error, "INVALID_ARGUMENT")) throw error;
      await publisher.publish(single(layout.toMain, raw.content, copies.bare(raw)), ctx);
    }
  }

  async #remove(action: "replay" | "drop", messageId: string): Promise<boolean> {
    const call = `deadLetters.${action}`;
    is.text(messageId, call, "messageId");
    const { broker, scanner } = this.#context;
    using ctx = broker.callContext(scanner.description);
    let isRemoving = false;
    try {
      return await scanner.scan(ctx, async (raw) => {
        if (letterOf(raw).messageId !== messageId) return "next";
        if (action === "replay") await this.#republish(raw, ctx);
        isRemoving = true;
        return "remove" as const;
      });
    } catch (error) {
      throw isRemoving ? storeErrors.outcomeUnknown(call, error as Error) : error;
    }
  }
}
