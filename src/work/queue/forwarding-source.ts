/** The interface through which a relay reads its source queue or consumer group. */

import type { CallOptions, Store } from "../../client/connection/store.ts";
import type { ByteString } from "../../shared/wire/kv.ts";
import type { ReceiveOptions } from "../api/interfaces.ts";
import type { Handled } from "./processor.ts";

/** The parts of a message that are copied to the target. */
export interface ForwardedMessage {
  readonly value: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
  readonly key: string | null;
  readonly id?: string | null;
  readonly priority?: number;
  /** In Unix milliseconds. Set only for a delayed message. */
  readonly dueAt?: number;
}

export interface SourceMessage extends ForwardedMessage, Handled {
  readonly signal: AbortSignal;
  /** Releases the message without counting an attempt. */
  unused(): Promise<void> | void;
}

/** A message that is not due yet. It is not claimed, so a consumer can receive it until it is removed. */
export interface DelayedMessage extends ForwardedMessage {
  remove(): Promise<void>;
}

export interface ForwardingSource {
  readonly store: Store;
  /** Identifies the queue or topic within the store. */
  readonly prefix: ByteString;
  /** Creates a consumer without an attempt limit, so that relay crashes do not dead-letter messages. */
  consumer(prefetch: number): {
    receive(options: ReceiveOptions): Promise<readonly SourceMessage[]>;
    close(): Promise<void>;
  };
  /** Whether nothing but dead letters is left. */
  isEmpty(options: CallOptions): Promise<boolean>;
  delayed?(pageSize: number, options: CallOptions): AsyncIterable<readonly DelayedMessage[]>;
}
