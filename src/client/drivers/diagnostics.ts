/**
 * Diagnostics channels of the external backends. They cannot use `quorate:hold:*`, whose messages carry a store, a key
 * and a lease ID.
 */
import { channel } from "node:diagnostics_channel";
import type { QuorateError } from "../../errors.ts";
import type { DiagnosticChannel } from "../connection/diagnostics.ts";
import type { Capabilities } from "../coordination/capabilities.ts";
import type { HoldEvent } from "../coordination/hold-state.ts";

/** Published on `quorate:backend:acquired`, `quorate:backend:lost` and `quorate:backend:released`. */
export interface BackendHoldMessage {
  readonly backend: Capabilities["backend"];
  /** A description of the resource, such as `lock "a"`. */
  readonly what: string;
  readonly fence: bigint;
  /** The reason for the loss or release, or null on acquisition. */
  readonly error: QuorateError | null;
}

/** Published on `quorate:backend:retry` when an attempt failed and will be retried. */
export interface BackendRetryMessage {
  readonly backend: Capabilities["backend"];
  readonly what: string;
  readonly error: QuorateError;
}

export const holdChannels: Readonly<Record<HoldEvent, DiagnosticChannel<BackendHoldMessage>>> = {
  acquired: channel("quorate:backend:acquired"),
  lost: channel("quorate:backend:lost"),
  released: channel("quorate:backend:released"),
};

export const retryChannel: DiagnosticChannel<BackendRetryMessage> = channel("quorate:backend:retry");
