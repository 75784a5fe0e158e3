/**
 * etcdserverpb.KV/RangeStream: streams a range in chunks, all read at one revision, no faster than the client reads.
 * Only the last chunk has `header`, `count` and `more`.
 */

import type { QuorateError } from "../../../errors.ts";
import type { RangeRequest, RangeResult } from "../../../shared/wire/kv.ts";
import { decodeRangeRequest, encodeRangeStreamResponse } from "../../../shared/wire/kv-codec.ts";
import { checkRangeRequest } from "../../../shared/wire/validate-request.ts";
import { checkPageable } from "../../state-machine/pages.ts";
import type { Caller } from "../access/access.ts";
import type { Method, StreamCall } from "../grpc-listener.ts";
import { errorFor } from "../messages.ts";
import type { ServiceContext } from "../service-context.ts";

/** Target size of the keys and values in one chunk, in bytes. */
const CHUNK_BYTES = 256 * 1024;

export function rangeStream(context: ServiceContext): Method {
  return {
    kind: "serverStream",
    path: "/etcdserverpb.KV/RangeStream",
    handle(bytes, call) {
      const request = decodeRangeRequest(bytes);
      checkRangeRequest(request);
      checkPageable(request);
      const caller = context.access.callerOf(call);
      const { replica } = context;
      const start = (error: QuorateError | null): void => {
        if (error !== null) call.end(error);
        else send(context, request, call, caller);
      };
      if (!request.serializable) replica.linearize(start);
      else if (replica.keyspace.hasData) start(null);
      else replica.afterInstall(start);
    },
  };
}

function send({ replica, view, clock }: ServiceContext, request: RangeRequest, call: StreamCall, caller: Caller): void {
  const { keyspace } = replica;
  const { revision } = keyspace;
  let chunks: Iterator<RangeResult, void>;
  // Each chunk is buffered until it is known whether it is the last one.
  let buffered: RangeResult | null = null;
  const sendNext = (): void => {
    if (call.cancelled) return;
    try {
      const next = chunks.next();
      if (next.done === true) {
        if (buffered !== null) call.write(encodeRangeStreamResponse(view.header(revision), buffered));
        call.end();
        return;
      }
      const writable = buffered === null || call.write(encodeRangeStreamResponse(null, buffered));
      buffered = next.value;
      if (writable) clock.soon(scheduleNext);
    } catch (error) {
      call.end(errorFor(error));
    }
  };
  const scheduleNext = (): void => call.scheduleWork(sendNext);
  try {
    caller.requireCurrentLogin();
    caller.checkRead(request.key, request.rangeEnd);
    chunks = keyspace.pages(request, CHUNK_BYTES);
  } catch (error) {
    call.end(errorFor(error));
    return;
  }
  call.onDrain(scheduleNext);
  scheduleNext();
}
