/**
 * The lifecycle of a server connection: handshake, keepalive and shutdown.
 *
 *     handshake ─▶ open ──▶ draining ──▶ lingering ──▶ closed
 *        │          ├────── on an error ─────▲           ▲
 *        └──────────┴─── destroyed or disconnected, from any state
 *
 * Draining (RFC 9113 §6.8): the first GOAWAY asks the client to open no more streams, but streams in flight are still
 * accepted. A PING acknowledgement then shows that all of them have arrived, and a second GOAWAY reports the last
 * stream ID.
 *
 * Lingering: the server has nothing more to send, and gives the client time to read. Closing a socket that has unread
 * input would make the operating system discard the pending output.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { ErrorCode, Flag, FrameType, frame, goAwayFrame, MAX_STREAM_ID } from "./frames.ts";
import type { Limits } from "./limits.ts";
import type { Stream } from "./stream.ts";
import type { Streams } from "./streams.ts";

export interface LifetimeOptions {
  readonly clock: Clock;
  readonly limits: Limits;
  readonly streams: Streams<Stream>;
  /** Queues a frame. */
  readonly sendControl: (bytes: Uint8Array) => void;
  /** Writes the queued frames now. */
  readonly flush: () => void;
  /** Closes all streams and notifies their consumers. */
  readonly closeStreams: () => void;
  /** Closes the underlying connection immediately. */
  readonly destroy: () => void;
}

/** The first payload byte of the server's pings identifies their purpose. */
const KEEPALIVE_PING = 1;
const DRAIN_PING = 2;

export class Lifetime {
  readonly #options: LifetimeOptions;
  #state: "handshake" | "open" | "draining" | "lingering" | "closed" = "handshake";
  /** Streams with higher IDs are ignored. */
  #lastStream = MAX_STREAM_ID;
  #hasClientGoAway = false;
  #lastReceivedAt: number;
  #pingedAt = Number.NEGATIVE_INFINITY;
  #timer: Scheduled;

  constructor(options: LifetimeOptions) {
    this.#options = options;
    this.#lastReceivedAt = options.clock.now();
    this.#timer = options.clock.after(options.limits.handshakeMs, () => this.destroy());
  }

  /** True while frames from the client are still processed. */
  get acceptsFrames(): boolean {
    return this.#state !== "lingering" && this.#state !== "closed";
  }

  get isClosed(): boolean {
    return this.#state === "closed";
  }

  get isHandshakeDone(): boolean {
    return this.#state !== "handshake";
  }

  acceptsStream(id: number): boolean {
    return id <= this.#lastStream;
  }

  /** Completes the handshake and starts the keepalive timer when the client's first SETTINGS frame arrives. */
  onSettings(): void {
    if (this.#state !== "handshake") return;
    this.#state = "open";
    this.#timer.cancel();
    this.#startKeepaliveTimer(this.#options.limits.keepaliveIntervalMs);
  }

  /** Records that bytes arrived from the client. */
  recordActivity(): void {
    this.#lastReceivedAt = this.#options.clock.now();
  }

  drain(): void {
    if (this.#state === "handshake") return this.endDrain();
    if (this.#state !== "open") return;
    this.#state = "draining";
    this.#options.sendControl(goAwayFrame(MAX_STREAM_ID, ErrorCode.noError, ""));
    this.#options.sendControl(pingFrame(DRAIN_PING));
  }

  /**
   * Closes without waiting for the client. The final GOAWAY shows the client which requests were not processed and are
   * safe to retry.
   */
  endDrain(): void {
    if (this.acceptsFrames && this.#lastStream === MAX_STREAM_ID) this.#sendFinalGoAway();
    this.#options.flush();
    this.destroy();
  }

  /** Handles the acknowledgement of one of the server's pings. `pingType` is the first byte of its payload. */
  onPingAck(pingType: number): void {
    if (pingType !== DRAIN_PING || this.#state !== "draining" || this.#lastStream !== MAX_STREAM_ID) return;
    this.#sendFinalGoAway();
    this.closeIfDrained();
  }

  /** Handles a GOAWAY from the client, which will open no more streams. */
  onClientGoAway(): void {
    this.#hasClientGoAway = true;
    this.closeIfDrained();
  }

  /** Starts lingering if the connection is shutting down and no streams are left. */
  closeIfDrained(): void {
    if (this.#options.streams.size > 0 || !this.acceptsFrames) return;
    if (this.#state === "draining" && this.#lastStream !== MAX_STREAM_ID) return this.#linger();
    if (!this.#hasClientGoAway) return;
    this.#sendFinalGoAway();
    this.#linger();
  }

  /** Handles a connection error: sends GOAWAY, starts lingering and closes all streams. */
  fail(code: ErrorCode, text: string): void {
    if (!this.acceptsFrames) return;
    this.#options.sendControl(goAwayFrame(this.#options.streams.lastId, code, text));
    this.#linger();
    this.#options.closeStreams();
  }

  destroy(): void {
    if (this.#state === "closed") return;
    this.onClosed();
    this.#options.destroy();
  }

  /** Cancels the timer and closes all streams when the connection closes. */
  onClosed(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#timer.cancel();
    this.#options.closeStreams();
  }

  #sendFinalGoAway(): void {
    this.#lastStream = this.#options.streams.lastId;
    this.#options.sendControl(goAwayFrame(this.#lastStream, ErrorCode.noError, ""));
  }

  #linger(): void {
    this.#state = "lingering";
    this.#timer.cancel();
    this.#timer = this.#options.clock.after(this.#options.limits.lingerMs, () => this.destroy());
  }

  #startKeepaliveTimer(delayMs: number): void {
    this.#timer = this.#options.clock.after(delayMs, () => this.#checkKeepalive());
  }

  /** Pings a client that has been silent for the keepalive interval, and disconnects it if it does not respond. */
  #checkKeepalive(): void {
    const { clock, limits } = this.#options;
    const now = clock.now();
    const silentMs = now - this.#lastReceivedAt;
    if (silentMs < limits.keepaliveIntervalMs) {
      this.#startKeepaliveTimer(limits.keepaliveIntervalMs - silentMs);
    } else if (this.#pingedAt > this.#lastReceivedAt) {
      this.destroy();
    } else {
      this.#pingedAt = now;
      this.#options.sendControl(pingFrame(KEEPALIVE_PING));
      this.#startKeepaliveTimer(limits.keepaliveTimeoutMs);
    }
  }
}

function pingFrame(pingType: number): Uint8Array {
  return frame(FrameType.ping, Flag.none, 0, Uint8Array.of(pingType, 0, 0, 0, 0, 0, 0, 0));
}
