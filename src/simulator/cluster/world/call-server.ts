/** Serves a client's connection: decodes its frames and dispatches the calls to `endpoint`. */
import type { Connection } from "../../../environment.ts";
import type { CallEndpoint, Handle } from "./call.ts";
import {
  decodeHeaders,
  encodeFrame,
  encodeReason,
  type Frame,
  FrameKind,
  FrameReader,
  NO_PAYLOAD,
} from "./call-frames.ts";

export function serveCalls(connection: Connection, endpoint: CallEndpoint): void {
  const reader = new FrameReader();
  const handles = new Map<number, Handle>();
  const send = (call: number, kind: FrameKind, payload: Uint8Array): void => {
    connection.write([encodeFrame({ call, kind, payload })]);
  };
  const begin = ({ call, kind, payload }: Frame): void => {
    const { headers, request } = decodeHeaders(payload);
    let ended = false;
    const end = (kind: FrameKind, payload: Uint8Array): void => {
      ended = true;
      handles.delete(call);
      send(call, kind, payload);
    };
    const handle = endpoint.call(
      headers.path,
      kind === FrameKind.call ? request : null,
      {
        message: (bytes) => send(call, FrameKind.message, bytes),
        response: (bytes) => end(FrameKind.response, bytes),
        end: (error) => end(FrameKind.end, encodeReason(error)),
      },
      headers.metadata,
    );
    if (handle === null) send(call, FrameKind.refused, NO_PAYLOAD);
    else if (!ended) handles.set(call, handle);
  };
  connection.onData((chunk) => {
    for (const frame of reader.take(chunk)) {
      switch (frame.kind) {
        case FrameKind.call:
        case FrameKind.stream:
          begin(frame);
          break;
        case FrameKind.message:
          handles.get(frame.call)?.send(frame.payload);
          break;
        case FrameKind.ping:
          send(frame.call, FrameKind.pong, NO_PAYLOAD);
          break;
        case FrameKind.read:
          handles.get(frame.call)?.read();
          break;
        default:
          handles.get(frame.call)?.cancel();
          handles.delete(frame.call);
      }
    }
  });
  connection.onClose(() => {
    for (const handle of handles.values()) handle.cancel();
    handles.clear();
  });
}
