import type { CallOptions, KeyLimit, Store } from "../../../client/connection/store.ts";
import { operationOf } from "../../../client/context/operation-context.ts";
import { patiently } from "../../../client/session/preliminary-request.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import type { Response, Statement } from "../connection/database.ts";
import { MAX_KEY_BYTES } from "./wire.ts";

const ACCEPTS_KEY: Statement = { name: "accepts_key", isProcedure: true, isWrite: false };
const MAX_REMEMBERED = 64;

interface Caller extends Store {
  call(what: string, statement: Statement, values: readonly unknown[], options?: CallOptions): Promise<Response>;
}

/** Asks the server about long keys. It remembers the last ones that fit, because every send repeats its queue's name. */
export function keyLimitOf(store: Caller): KeyLimit {
  const accepted = new Set<ByteString>();
  let previous: Promise<unknown> = Promise.resolve();
  const check = async (key: ByteString, options?: CallOptions): Promise<boolean> => {
    if (!accepted.delete(key)) {
      const { body } = await store.call("the check of a long key", ACCEPTS_KEY, [Buffer.from(key, "latin1")], options);
      if (body.number() === 0) return false;
    }
    accepted.add(key);
    const [oldest = ""] = accepted;
    if (accepted.size > MAX_REMEMBERED) accepted.delete(oldest);
    return true;
  };
  return {
    bytes: MAX_KEY_BYTES,
    accepts(key, options) {
      const ctx = operationOf(options);
      const send = (): Promise<boolean> => check(key, options);
      // Checks run one at a time, so that concurrent sends with one ordering key keep their order.
      const checked = previous.then(() => (ctx === undefined ? send() : patiently(store, ctx, send)));
      previous = checked.catch(() => undefined);
      return checked;
    },
  };
}
