/**
 * Calls an application's codec. Its methods may return promises, which the library does not await: a decoded value can
 * wait in a buffer, or never be read. Without a handler, their rejection would end the process.
 */
import { invalidArgument } from "../../shared/arguments/check.ts";

/** @throws QuorateError `INVALID_ARGUMENT` if the codec encodes asynchronously */
export function callEncode<In, Result>(codec: { encode(value: In): Result }, value: In): Result {
  const encoded = codec.encode(value);
  if (Object.is(encoded, value) || !handleIfPromise(encoded)) return encoded;
  throw invalidArgument(
    "the codec's encode() returned a promise: make it synchronous, or await the encoding first and write its bytes",
  );
}

/** Returns the codec's result as it is. If that is a promise, only code that awaits it sees its rejection. */
export function callDecode<Out>(codec: { decode(bytes: Uint8Array): Out }, bytes: Uint8Array): Out {
  const value = codec.decode(bytes);
  handleIfPromise(value);
  return value;
}

/** Marks a native promise of any realm as handled, and returns whether the value is one. Never starts a lazy thenable. */
export function handleIfPromise(value: unknown): value is Promise<unknown> {
  if (typeof value !== "object" || value === null) return false;
  try {
    if (!("then" in value)) return false;
    // This throws for anything but a native promise.
    void Promise.prototype.then.call(value, undefined, () => undefined);
    return true;
  } catch {
    return false;
  }
}
