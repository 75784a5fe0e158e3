/** The configurable size limits and timeouts of the peer transport. */
import { GrpcStatus, QuorateError } from "../../errors.ts";

export interface TransportLimits {
  /**
   * Maximum frame payload in bytes. A larger outgoing frame is dropped, and a larger incoming frame closes its
   * connection.
   */
  readonly maxFrameBytes: number;
  /** Bytes queued towards one peer, above which further frames are dropped. */
  readonly maxQueueBytes: number;
  /** The queue size in bytes above which bulk frames are dropped, so that snapshots cannot crowd out heartbeats. */
  readonly maxBulkQueueBytes: number;
  /** Interval between keepalive pings on an idle link. */
  readonly pingIntervalMs: number;
  /** Number of ping intervals without received data after which a link is considered dead. */
  readonly maxMissedPings: number;
  readonly connectTimeoutMs: number;
  /** Time allowed for the handshake after the connection is established. */
  readonly handshakeTimeoutMs: number;
  /** Maximum delay before the first retry. The backoff doubles with each failure. */
  readonly minRetryMs: number;
  /** Maximum backoff between connection attempts. */
  readonly maxRetryMs: number;
  /**
   * Maximum number of connected peers that were not passed to `setPeers`. Such peers are accepted and dialled back,
   * because a new member may connect before this member has learned that it was added.
   */
  readonly maxUnknownPeers: number;
  /** Maximum number of inbound connections that are still in the handshake, or were refused and are still open. */
  readonly maxPendingConnections: number;
}

const MIB = 1024 * 1024;

export const defaultLimits: TransportLimits = {
  maxFrameBytes: 16 * MIB,
  maxQueueBytes: 64 * MIB,
  maxBulkQueueBytes: 16 * MIB,
  pingIntervalMs: 1000,
  maxMissedPings: 4,
  connectTimeoutMs: 1000,
  handshakeTimeoutMs: 2000,
  minRetryMs: 20,
  maxRetryMs: 1000,
  maxUnknownPeers: 16,
  maxPendingConnections: 64,
};

/** Upper bound for `maxFrameBytes`. The length field has 32 bits, and each payload is held in a single buffer. */
const MAX_FRAME_BYTES = 1024 * MIB;

/**
 * Returns the default limits with `overrides` applied.
 * @throws QuorateError CONFIG if a limit is invalid or contradicts another.
 */
export function transportLimits(overrides: Partial<TransportLimits> = {}): TransportLimits {
  const limits = { ...defaultLimits, ...overrides };
  for (const [name, value] of Object.entries(limits)) {
    const min = minimumOf(name);
    if (!Number.isSafeInteger(value) || value < min) {
      throw invalid(`${name} is ${value}: give a whole number of at least ${min}`);
    }
  }
  if (limits.maxFrameBytes > MAX_FRAME_BYTES) {
    throw invalid(`maxFrameBytes is ${limits.maxFrameBytes}: give at most ${MAX_FRAME_BYTES}`);
  }
  if (limits.maxQueueBytes < limits.maxFrameBytes) {
    throw invalid(`maxQueueBytes is ${limits.maxQueueBytes}: a frame of ${limits.maxFrameBytes} bytes must fit`);
  }
  if (limits.maxBulkQueueBytes > limits.maxQueueBytes) {
    throw invalid(
      `maxBulkQueueBytes is ${limits.maxBulkQueueBytes}, more than maxQueueBytes (${limits.maxQueueBytes})`,
    );
  }
  if (limits.maxRetryMs < limits.minRetryMs) {
    throw invalid(`maxRetryMs is ${limits.maxRetryMs}, less than minRetryMs (${limits.minRetryMs})`);
  }
  return limits;
}

function minimumOf(name: string): number {
  if (name === "maxUnknownPeers") return 0;
  // The two members' timers are not synchronized, so one interval without a ping is normal.
  if (name === "maxMissedPings") return 2;
  return 1;
}

function invalid(detail: string): QuorateError {
  return new QuorateError("CONFIG", GrpcStatus.invalidArgument, `transport limits: ${detail}`);
}
