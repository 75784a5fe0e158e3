/**
 * The framing of client calls on a simulated connection. It replaces HTTP/2 and gRPC, and supports only unary calls,
 * streams and their termination.
 *
 *     frame              payload length (u32), call ID (u32), kind (u8), payload
 *
 *     client ──▶ member  call      starts a unary call: headers and request
 *                        stream    starts a stream: headers
 *                        message   one request of a stream
 *                        read      the client has consumed one message (flow control)
 *                        cancel    cancels the call
 *                        ping      keepalive probe
 *     member ──▶ client  message   one response of a stream
 *                        response  the response of a unary call, which ends it
 *                        end       ends the call: empty on success, otherwise the error status
 *                        refused   the member is not serving, and did not execute the call
 *                        pong      reply to a ping
 */
import { byteString, byteStringOfText, bytesOf, textOf } from "../../../shared/wire/byte-string.ts";

export const FrameKind = {
  call: 1,
  stream: 2,
  message: 3,
  read: 4,
  cancel: 5,
  response: 6,
  end: 7,
  refused: 8,
  ping: 9,
  pong: 10,
} as const;
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind];

export interface Frame {
  /** The call ID, assigned by the client and unique per connection. */
  readonly call: number;
  readonly kind: FrameKind;
  readonly payload: Uint8Array;
}

const HEADER_BYTES = 9;
const LENGTH_BYTES = 4;
export const NO_PAYLOAD: Uint8Array = new Uint8Array(0);

export function encodeFrame({ call, kind, payload }: Frame): Uint8Array {
  const bytes = new Uint8Array(HEADER_BYTES + payload.length);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, payload.length);
  view.setUint32(4, call);
  view.setUint8(8, kind);
  bytes.set(payload, HEADER_BYTES);
  return bytes;
}

/** Splits a byte stream into frames. */
export class FrameReader {
  #rest: Uint8Array = NO_PAYLOAD;

  /** Consumes a chunk and returns the frames that it completes. */
  take(chunk: Uint8Array): Frame[] {
    const bytes = this.#rest.length === 0 ? chunk : concat([this.#rest, chunk]);
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    const frames: Frame[] = [];
    let at = 0;
    while (bytes.length - at >= HEADER_BYTES) {
      const end = at + HEADER_BYTES + view.getUint32(at);
      if (bytes.length < end) break;
      // Copy the payload, because the chunk's buffer may be reused.
      const payload = bytes.slice(at + HEADER_BYTES, end);
      frames.push({ call: view.getUint32(at + 4), kind: view.getUint8(at + 8) as FrameKind, payload });
      at = end;
    }
    this.#rest = bytes.slice(at);
    return frames;
  }
}

/** The headers that start a call or stream. */
export interface CallHeaders {
  readonly path: string;
  readonly metadata: Readonly<Record<string, string>>;
}

/** Encodes the length-prefixed headers, followed by the request. */
export function encodeHeaders(headers: CallHeaders, request: Uint8Array = NO_PAYLOAD): Uint8Array {
  const text = encodeText(JSON.stringify(headers));
  const length = new Uint8Array(LENGTH_BYTES);
  new DataView(length.buffer).setUint32(0, text.length);
  return concat([length, text, request]);
}

export function decodeHeaders(payload: Uint8Array): { readonly headers: CallHeaders; readonly request: Uint8Array } {
  const end = LENGTH_BYTES + new DataView(payload.buffer, payload.byteOffset).getUint32(0);
  const headers = JSON.parse(decodeText(payload.subarray(LENGTH_BYTES, end))) as CallHeaders;
  return { headers, request: payload.subarray(end) };
}

/** The error with which a call ended. */
export interface Reason {
  /** The gRPC status code. */
  readonly status: number;
  readonly message: string;
}

export function encodeReason(reason: Reason | null): Uint8Array {
  if (reason === null) return NO_PAYLOAD;
  const { status, message } = reason;
  return encodeText(JSON.stringify({ status, message }));
}

export function decodeReason(payload: Uint8Array): Reason | null {
  return payload.length === 0 ? null : (JSON.parse(decodeText(payload)) as Reason);
}

function encodeText(text: string): Uint8Array {
  return bytesOf(byteStringOfText(text));
}

function decodeText(bytes: Uint8Array): string {
  return textOf(byteString(bytes));
}

function concat(pieces: readonly Uint8Array[]): Uint8Array {
  const whole = new Uint8Array(pieces.reduce((sum, { length }) => sum + length, 0));
  let at = 0;
  for (const piece of pieces) {
    whole.set(piece, at);
    at += piece.length;
  }
  return whole;
}
