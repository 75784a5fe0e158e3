/**
 * A barrier that is either closed or open. Waiters block until it is opened.
 *
 *     barrier/<name>//closed     exists while the barrier is closed; value: the label passed to `close`
 *
 * Guarantees: `wait` resolves only if the barrier was open at some point after the call.
 *
 * Not guaranteed: a waiter may miss an opening if the barrier is closed again immediately. The barrier stays closed
 * when the process that closed it dies, unless it was closed with a session, in which case it opens when that session
 * ends.
 */

import { checkOptions, type Spec } from "../../shared/arguments/check.ts";
import * as is from "../../shared/arguments/rules.ts";
import { byteStringOfText } from "../../shared/wire/byte-string.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { CallOptions, ReadOptions, Store } from "../connection/store.ts";
import { OperationContext, tryOnceIfZeroTimeout } from "../context/operation-context.ts";
import { listAndWatch } from "../kv/list-and-watch.ts";
import { describeNamed, namePrefix } from "../kv/names.ts";
import { isAbsent, putOp, rangeRequest } from "../kv/requests.ts";
import { clientClosed } from "../session/errors.ts";
import type { Session } from "../session/session.ts";
import { ACQUIRE } from "./option-rules.ts";

/** Options for `Barrier.close`. */
export interface CloseOptions extends CallOptions {
  /**
   * If given, the barrier opens when this session ends. By default, the barrier stays closed until `open` is called.
   */
  readonly session?: Session;
  /** Identifies the caller to other clients. */
  readonly label?: string;
}

const CLOSE: Spec<CloseOptions> = { ...ACQUIRE, session: is.session, label: is.remark };

/**
 * A barrier that blocks waiters until it is opened. It stays closed if the process that closed it dies, unless it was
 * closed with a session.
 */
export class Barrier {
  readonly name: string;
  readonly #store: Store;
  readonly #key: ByteString;

  /** @throws QuorateError `INVALID_ARGUMENT` if the name is invalid */
  constructor(store: Store, name: string) {
    this.name = name;
    this.#store = store;
    this.#key = `${namePrefix("barrier", name)}closed`;
  }

  async isClosed(options?: ReadOptions): Promise<boolean> {
    options = checkOptions("barrier.isClosed", options, is.READ);
    return (await this.#store.range(rangeRequest(this.#key, { countOnly: true }), options)).count > 0;
  }

  /** Closes the barrier. Returns false if it was already closed. Safe to retry. */
  async close(closeOptions: CloseOptions = {}): Promise<boolean> {
    const { session, label = "", ...options } = checkOptions("barrier.close", closeOptions, CLOSE);
    session?.assertHeld();
    const request = {
      compare: [isAbsent(this.#key)],
      success: [putOp(this.#key, byteStringOfText(label), session?.id)],
      failure: [],
    };
    return (await this.#store.txn(request, options)).succeeded;
  }

  /** Opens the barrier. Returns false if it was already open. Safe to retry. */
  async open(options?: CallOptions): Promise<boolean> {
    options = checkOptions("barrier.open", options, is.CALL);
    const request = { key: this.#key, rangeEnd: "", prevKv: false };
    return (await this.#store.deleteRange(request, options)).deleted > 0;
  }

  /** Waits until the barrier is open. */
  async wait(options?: CallOptions): Promise<void> {
    options = checkOptions("barrier.wait", options, is.CALL);
    using ctx = new OperationContext(this.#store.clock, {
      ...tryOnceIfZeroTimeout(options),
      label: describeNamed("barrier", this.name),
    });
    for await (const { kvs } of listAndWatch(this.#store, { key: this.#key, rangeEnd: "" }, { signal: ctx.signal })) {
      if (!kvs.has(this.#key)) return;
      ctx.beforeBlocking();
    }
    ctx.throwIfDone();
    throw clientClosed();
  }
}
