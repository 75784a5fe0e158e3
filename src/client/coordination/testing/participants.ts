/** Test fixture for recipes: clients that share one keyspace in virtual time, each with its own session. */

import { byteStringOfText, textOf } from "../../../shared/wire/byte-string.ts";
import { type MemoryClient, MemoryWorld } from "../../connection/testing/memory-world.ts";
import { prefixRange, rangeRequest } from "../../kv/requests.ts";
import { SharedSession } from "../../session/shared-session.ts";

export interface Participant extends MemoryClient {
  readonly source: SharedSession;
}

export class Participants extends MemoryWorld {
  /** Creates a client whose session has the given TTL. */
  join(ttlMs = 6_000): Participant {
    const client = this.client();
    return { ...client, source: new SharedSession(client.store, { ttlMs }) };
  }

  /** Returns the keys that currently exist under a prefix. */
  keys(prefix = ""): string[] {
    const { key, rangeEnd } = prefixRange(byteStringOfText(prefix));
    return this.server.keyspace.range(rangeRequest(key, { rangeEnd })).kvs.map((kv) => textOf(kv.key));
  }
}

/** Records the result of a promise, so that a test can inspect it while advancing virtual time. */
export class Outcome<T> {
  value: T | undefined;
  /** The code (or else the message) of the rejection. Undefined unless the promise has been rejected. */
  code: string | undefined;
  readonly settled: Promise<void>;

  constructor(promise: Promise<T>) {
    this.settled = promise.then(
      (value) => {
        this.value = value;
      },
      (error: Error & { readonly code?: string }) => {
        this.code = error.code ?? error.message;
      },
    );
  }

  get pending(): boolean {
    return this.value === undefined && this.code === undefined;
  }
}
