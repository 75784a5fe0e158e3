/** Connection errors, and the frame checks that raise them. */
import { ErrorCode, MAX_WINDOW_SIZE } from "./frames.ts";

/**
 * An error that ends the whole connection (RFC 9113 §5.4.1). Its message is sent to the peer as the debug data of
 * GOAWAY.
 */
export class ConnectionError extends Error {
  override readonly name = "ConnectionError";
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}

export function protocolError(message: string): ConnectionError {
  return new ConnectionError(ErrorCode.protocolError, message);
}

/** Returns an ENHANCE_YOUR_CALM error, for behaviour that the RFC allows but that exceeds our limits. */
export function excessiveLoadError(message: string): ConnectionError {
  return new ConnectionError(ErrorCode.enhanceYourCalm, message);
}

export function windowTooLarge(subject: string): ConnectionError {
  return new ConnectionError(
    ErrorCode.flowControlError,
    `the window of ${subject} grew beyond ${MAX_WINDOW_SIZE} bytes`,
  );
}

export function wrongLength(name: string, length: number, expected: string): ConnectionError {
  return new ConnectionError(ErrorCode.frameSizeError, `${name} must have ${expected} bytes of payload, not ${length}`);
}

/**
 * Returns the number of padding bytes at the end of a padded DATA frame.
 * @throws ConnectionError if the pad length is missing or too large
 */
export function readPadLength(bytes: Uint8Array, from: number, to: number): number {
  if (to === from) throw wrongLength("padded DATA", 0, "at least 1");
  const padding = bytes[from] ?? 0;
  if (padding >= to - from) throw protocolError("DATA has more padding than payload");
  return padding;
}

/** @throws ConnectionError if a stream-level frame has stream ID 0 */
export function mustHaveStream(id: number, name: string): void {
  if (id === 0) throw protocolError(`${name} must belong to a stream`);
}

/** @throws ConnectionError if a connection-level frame has a non-zero stream ID */
export function mustHaveNoStream(id: number, name: string): void {
  if (id !== 0) throw protocolError(`${name} must not belong to a stream, but came for ${id}`);
}

/**
 * @throws ConnectionError if the stream was never opened. A closed stream passes, because its frames may arrive late.
 */
export function mustNotBeIdle(id: number, lastId: number, name: string): void {
  if (id > lastId || (id & 1) === 0) throw protocolError(`${name} for stream ${id}, which was not opened`);
}

/** @throws ConnectionError if a fixed-size frame has the wrong length */
export function mustHaveLength(length: number, expected: number, name: string): void {
  if (length !== expected) throw wrongLength(name, length, String(expected));
}
