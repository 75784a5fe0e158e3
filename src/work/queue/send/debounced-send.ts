/** Sends a message that replaces the pending one with the same debounce key. The marker holds that message's key. */

import type { OperationContext } from "../../../client/context/operation-context.ts";
import { rangeRequest } from "../../../client/kv/requests.ts";
import { patiently } from "../../../client/session/preliminary-request.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import {
  type DebounceAttempt,
  type Debounced,
  type DebouncedOptions,
  type DebounceTarget,
  debounced,
} from "../../storage/debounce.ts";
import type { ExtraOps, MessageLocation } from "../store/new-message.ts";
import { deletion } from "../store/purge.ts";
import type { SendOptions } from "../store/send-options.ts";
import type { Sender, Sent } from "./sender.ts";

export async function sendDebounced(
  queue: DebounceTarget & { readonly sender: Sender },
  payload: ByteString,
  options: SendOptions & DebouncedOptions,
  ctx: OperationContext,
): Promise<Sent> {
  const { store, layout, sender } = queue;
  const write = async ({
    delayMs,
    marker,
    isMarkerUnchanged,
    putMarker,
  }: DebounceAttempt): Promise<Debounced | null> => {
    const key = marker === undefined ? "" : `${layout.allDelayed}${marker.value}`;
    const isInWindow = marker !== undefined && layout.dueOf(key) > store.clock.wallClock();
    const [pending] = isInWindow
      ? (await patiently(store, ctx, () => store.range(rangeRequest(key, { keysOnly: true }), ctx.callOptions()))).kvs
      : [];
    const { compare = [], success = [] } = pending === undefined ? {} : deletion(layout, pending).request;
    const extraOps = ({ messageId, dueMs = 0 }: MessageLocation): ExtraOps => ({
      compare: [isMarkerUnchanged, ...compare],
      success: [putMarker(layout.delayed(dueMs, messageId).slice(layout.allDelayed.length)), ...success],
    });
    const isCollapsed = pending !== undefined;
    const { messageId, duplicate } = await sender.send(payload, { ...options, delayMs }, ctx, extraOps, isCollapsed);
    return duplicate ? null : { id: messageId, isCollapsed };
  };
  const { id } = await debounced(queue, { options, ctx }, write);
  return { messageId: id, duplicate: false };
}
