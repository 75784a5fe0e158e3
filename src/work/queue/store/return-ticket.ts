/**
 * A task that keeps its slot through a delay returns to the queue without an admission, so the write that moves it also
 * issues its ticket (`../claims/tickets.ts`).
 *
 * A key's returning tasks have a position of their own in the round, under `<key>+`, which no encoded key can equal. If they
 * counted as the key's tickets, tasks that keep returning would prevent the admission of its others.
 */

import { putOp } from "../../../client/kv/requests.ts";
import type { ByteString, RequestOp } from "../../../shared/wire/kv.ts";
import type { Layout } from "../../storage/layout.ts";
import type { Envelope } from "./envelope.ts";

/** Returns no write unless the task was admitted with a ticket and a slot. */
export function returnTicketOps(layout: Layout, { t, l, p }: Envelope, messageId: ByteString): readonly RequestOp[] {
  return t === undefined ? [] : [putOp(`${layout.prefix}g/ticket/${t}+/${messageId}`, `${l}/${p}/${messageId}`)];
}
