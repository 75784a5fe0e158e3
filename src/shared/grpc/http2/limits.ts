/** The limits that the server imposes on clients, and what happens when each is exceeded. */

/** The parameters of a token bucket: its capacity and its refill rate. */
export interface RateLimit {
  readonly burst: number;
  readonly perSecond: number;
}

export interface Limits {
  /** The maximum number of open streams per connection. A compliant client waits; excess streams get REFUSED_STREAM. */
  readonly maxConcurrentStreams: number;
  /**
   * The maximum response bytes queued for the client to read. A message that would exceed it is not sent, unless it is
   * a small unary response. The message's call fails with UNAVAILABLE, or with RESOURCE_EXHAUSTED if the message alone
   * exceeds the limit.
   */
  readonly maxUnreadBytes: number;
  /**
   * The limit on unread bytes of responses built through the fair queue (`Call.scheduleWork`). Once it is reached, no
   * more are built until the client reads. These bytes do not count against `maxUnreadBytes`.
   */
  readonly maxResponsesAheadBytes: number;
  /**
   * The maximum memory held by one connection's unfinished requests. A call that exceeds it fails with
   * RESOURCE_EXHAUSTED.
   */
  readonly maxUnfinishedBytes: number;
  /**
   * The maximum memory held by the unfinished requests of all connections. Above it, large requests are rejected on
   * connections that hold more than 1/128 of this limit.
   */
  readonly maxTotalUnfinishedBytes: number;
  /**
   * The maximum size of a request's header list, in octets (RFC 9113 §6.5.2). A larger request gets HTTP status 431.
   */
  readonly maxHeaderListBytes: number;
  /**
   * The maximum number of CONTINUATION frames per header block (CVE-2024-27983 and similar). Exceeding it causes GOAWAY
   * with ENHANCE_YOUR_CALM.
   */
  readonly maxContinuations: number;
  /**
   * The maximum number of queued control frames, such as acknowledgements and resets. It also limits how many
   * consecutive messages may be rejected because of `maxUnreadBytes`. Exceeding it closes the connection.
   */
  readonly maxQueuedControlFrames: number;
  /**
   * The rate limit for streams that the client resets before it gets a response message, or that the server refuses or
   * resets because of a client error. Such streams waste the work of starting a call (CVE-2023-44487, CVE-2025-8671).
   * Exceeding the limit causes GOAWAY with ENHANCE_YOUR_CALM.
   */
  readonly resets: RateLimit;
  /**
   * The rate limit for frames that make no progress: acknowledgements, a PING with no response sent since the previous
   * one, PRIORITY, GOAWAY, empty DATA, unknown frames and frames for closed streams. Exceeding it causes GOAWAY with
   * ENHANCE_YOUR_CALM.
   */
  readonly idleFrames: RateLimit;
  /**
   * The rate limit for SETTINGS frames, each of which may change the windows of all streams. Exceeding it causes GOAWAY
   * with ENHANCE_YOUR_CALM.
   */
  readonly settings: RateLimit;
  /**
   * A PING that arrives sooner than this after the previous PING, with no response sent in between, counts as a strike.
   * More than `maxPingStrikes` strikes cause GOAWAY.
   */
  readonly minPingIntervalMs: number;
  readonly maxPingStrikes: number;
  /** The time within which the preface and the first SETTINGS frame must arrive. */
  readonly handshakeMs: number;
  /** The server sends a PING after receiving nothing for this long. */
  readonly keepaliveIntervalMs: number;
  /** The server closes the connection if it receives nothing for this long after its PING. */
  readonly keepaliveTimeoutMs: number;
  /** How long the client has to read the final frames and disconnect before the server closes the connection. */
  readonly lingerMs: number;
}

/**
 * The defaults match etcd's server where it has such a limit. The others are far above the observed behaviour of
 * clients.
 */
export const DEFAULT_LIMITS: Limits = {
  maxConcurrentStreams: 10_000,
  maxUnreadBytes: 256 * 1024 * 1024,
  maxResponsesAheadBytes: 32 * 1024 * 1024,
  maxUnfinishedBytes: 256 * 1024 * 1024,
  maxTotalUnfinishedBytes: 512 * 1024 * 1024,
  maxHeaderListBytes: 64 * 1024,
  maxContinuations: 16,
  maxQueuedControlFrames: 10_000,
  // A client whose calls keep timing out resets as many streams as it may open, and half of those resets arrive after
  // the stream has closed. That costs no more than completed calls, because no response is built for a cancelled call.
  resets: { burst: 10_000, perSecond: 10_000 },
  idleFrames: { burst: 10_000, perSecond: 10_000 },
  settings: { burst: 100, perSecond: 10 },
  minPingIntervalMs: 5_000,
  maxPingStrikes: 2,
  handshakeMs: 10_000,
  keepaliveIntervalMs: 2 * 3_600_000,
  keepaliveTimeoutMs: 20_000,
  lingerMs: 500,
};
