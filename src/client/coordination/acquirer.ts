import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { CallOptions } from "../connection/store.ts";
import type { OperationContext } from "../context/operation-context.ts";
import { isAbsent, prefixRange } from "../kv/requests.ts";
import type { Session, SessionSource } from "../session/session.ts";
import type { Place } from "./hold.ts";
import { type Line, nearest } from "./wait-queue.ts";
import { admit } from "./with-session.ts";

export interface EntranceOptions {
  readonly line: Line;
  /** Keys of those who come in here begin with it. */
  readonly prefix: ByteString;
  /** Keys of those whom they wait for begin with it. */
  readonly blocking: ByteString;
  /** What others see of who comes in. */
  readonly label: string;
}

/** Where one comes in when all who came before and stand in the way are gone. */
export class Entrance {
  readonly line: Line;
  readonly #source: SessionSource;
  readonly #prefix: ByteString;
  readonly #blocking: ByteString;
  readonly #value: ByteString;

  constructor(source: SessionSource, { line, prefix, blocking, label }: EntranceOptions) {
    this.line = line;
    this.#source = source;
    this.#prefix = prefix;
    this.#blocking = blocking;
    this.#value = byteStringOfText(label);
  }

  /** Waits for its turn. */
  enter(options?: CallOptions): Promise<Place> {
    return admit(this.#source, { ...options, what: this.line.what }, (session, ctx) => this.enterIn(session, ctx));
  }

  /** Comes in if nobody stands in the way now; else null, without a trace. */
  tryEnter(options?: CallOptions): Promise<Place | null> {
    return admit(this.#source, { ...options, what: this.line.what }, (session, ctx) => this.tryEnterIn(session, ctx));
  }

  async tryEnterIn(session: Session, ctx: OperationContext): Promise<Place | null> {
    const { key, rangeEnd } = prefixRange(this.#blocking);
    const joining = { prefix: this.#prefix, value: this.#value, compare: [isAbsent(key, rangeEnd)] };
    return await this.line.tryJoin(session, ctx, joining);
  }

  async enterIn(session: Session, ctx: OperationContext): Promise<Place> {
    const reads = [nearest(this.#blocking)];
    const place = await this.line.join(session, ctx, { prefix: this.#prefix, value: this.#value, reads });
    return await this.line.turn(place, this.#blocking, ctx);
  }
}
