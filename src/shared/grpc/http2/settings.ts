/** Parses and validates a peer's SETTINGS frame (RFC 9113 §6.5.2). */
import { ConnectionError, protocolError, wrongLength } from "./errors.ts";
import { DEFAULT_MAX_FRAME, ErrorCode, MAX_FRAME_SIZE, MAX_WINDOW_SIZE, Setting, uint32At } from "./frames.ts";

const SETTING_BYTES = 6;

/** The peer's settings that affect sending. A field is null if the frame does not change it. */
export interface PeerSettings {
  /** SETTINGS_HEADER_TABLE_SIZE, in bytes. If the frame has several values, this is the smallest. */
  readonly table: number | null;
  /** SETTINGS_INITIAL_WINDOW_SIZE, in bytes. */
  readonly window: number | null;
  /** SETTINGS_MAX_FRAME_SIZE, in bytes. */
  readonly maxFrame: number | null;
  /** SETTINGS_MAX_CONCURRENT_STREAMS. */
  readonly maxStreams: number | null;
  /** SETTINGS_ENABLE_PUSH: whether the server may open streams. */
  readonly push: boolean | null;
}

/**
 * Parses a SETTINGS payload. If a setting is repeated, the last value wins, except for the header table size.
 * @throws ConnectionError if the length or a value is invalid
 */
export function readSettings(bytes: Uint8Array, from: number, to: number): PeerSettings {
  let table: number | null = null;
  let window: number | null = null;
  let maxFrame: number | null = null;
  let maxStreams: number | null = null;
  let push: boolean | null = null;
  const length = to - from;
  if (length % SETTING_BYTES !== 0) {
    throw wrongLength("SETTINGS", length, "a multiple of six");
  }
  for (let at = from; at < to; at += SETTING_BYTES) {
    const id = ((bytes[at] ?? 0) << 8) | (bytes[at + 1] ?? 0);
    const value = uint32At(bytes, at + 2);
    switch (id) {
      case Setting.headerTableSize:
        table = Math.min(value, table ?? value);
        break;
      case Setting.enablePush:
        if (value > 1) throw invalidSetting("SETTINGS_ENABLE_PUSH", value, "0 or 1");
        push = value === 1;
        break;
      case Setting.maxConcurrentStreams:
        maxStreams = value;
        break;
      case Setting.initialWindowSize:
        if (value > MAX_WINDOW_SIZE) {
          const text = `SETTINGS_INITIAL_WINDOW_SIZE is ${value}, the largest window has ${MAX_WINDOW_SIZE} bytes`;
          throw new ConnectionError(ErrorCode.flowControlError, text);
        }
        window = value;
        break;
      case Setting.maxFrameSize:
        if (value < DEFAULT_MAX_FRAME || value > MAX_FRAME_SIZE) {
          throw invalidSetting("SETTINGS_MAX_FRAME_SIZE", value, `${DEFAULT_MAX_FRAME} to ${MAX_FRAME_SIZE}`);
        }
        maxFrame = value;
        break;
      default:
        // Ignore unknown settings, and SETTINGS_MAX_HEADER_LIST_SIZE because our header blocks are small.
        break;
    }
  }
  return { table, window, maxFrame, maxStreams, push };
}

function invalidSetting(name: string, value: number, allowed: string): ConnectionError {
  return protocolError(`${name} is ${value}, but must be ${allowed}`);
}
