/**
 * The stored form of a request's outcome. A request is an ordinary message until `receiveRequest` takes it. The holder then
 * replaces the number at `id/<message ID>` with a `RequestRecord`, so the key that prevents a repeat also has the reply.
 */
import type { ByteString } from "../../../../shared/wire/kv.ts";
import { decodeItem, encodeItem, type RequestRecord } from "./step-format.ts";

/** Whether the value of a message ID is a `RequestRecord`. */
export function isRequest(stored: ByteString): boolean {
  return stored.startsWith("{");
}

/** @throws QuorateError `MALFORMED` */
export function requestOf(path: ByteString, stored: ByteString | undefined): RequestRecord | undefined {
  return stored !== undefined && isRequest(stored) ? decodeItem<RequestRecord>(path, stored) : undefined;
}

/** Returns the record of a request whose reply will never exist, or no longer does. */
export function withoutReply(request: RequestRecord, state: "unanswered" | "dropped"): ByteString {
  return encodeItem({ ...request, state, value: "" });
}
