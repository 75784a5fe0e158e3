/** Decodes the payloads of routed notifications, which the SQL function `find_recipients` builds. */
import type { ByteString, WatchEvent } from "../../../shared/wire/kv.ts";
import { PAYLOAD } from "../sql/protocol.ts";
import { logPrefix } from "./log-reader.ts";
import { decodeEvents } from "./wire.ts";

export interface Payload {
  /** The prefix of the log row. If it is empty, anything may have been written. */
  readonly prefix: ByteString;
  /** Empty if the row was not sent, is malformed, or could come from any role. */
  readonly events: readonly WatchEvent[];
  readonly isDurable: boolean;
}

/** @param isSecret whether the name of the channel is hidden from monitoring roles */
export function decodePayload(payload: string, isSecret: boolean): Payload {
  const bytes = Buffer.from(payload.slice(1), "base64");
  if (payload.startsWith(PAYLOAD.prefix)) return { prefix: bytes.toString("latin1"), events: [], isDurable: false };
  const events = isSecret ? eventsOf(bytes) : [];
  return { prefix: logPrefix(events[0]?.kv.key ?? ""), events, isDurable: payload.startsWith(PAYLOAD.durable) };
}

function eventsOf(row: Buffer): readonly WatchEvent[] {
  try {
    return decodeEvents([row]);
  } catch {
    return [];
  }
}
