/**
 * How a connection begins, stays and ends.
 *
 *     greeting ──▶ open ──▶ draining ──▶ lingering ──▶ closed
 *                    └───── an error ────────▲            ▲
 *        └──────┴──────┴──── cut, or gone ────┴────────────┘
 *
 * Draining (RFC 9113 §6.8): a first GOAWAY asks the client to open no more streams, but takes those that are on their
 * way; a ping's answer shows that there are none any more, and a second GOAWAY says which was the last. Lingering:
 * everything is said, and the client is given time to read it, for closing while something of it is unread would make
 * the system throw away what we said.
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
  /** Tells all streams that they are over. */
  readonly closeStreams: () => void;
  /** Closes the connection at once. */
  readonly destroy: () => void;
}

/** The first byte of our pings. */
const KEEPALIVE_PING = 1;
const DRAIN_PING = 2;

export class Lifetime {
  readonly #options: LifetimeOptions;
  #state: "greeting" | "open" | "draining" | "lingering" | "closed" = "greeting";
  /** Later streams are not looked at. */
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

  /** What the client sends still counts. */
  get acceptsFrames(): boolean {
    return this.#state !== "lingering" && this.#state !== "closed";
  }

  get isClosed(): boolean {
    return this.#state === "closed";
  }

  get isHandshakeDone(): boolean {
    return this.#state !== "greeting";
  }

  acceptsStream(id: number): boolean {
    return id <= this.#lastStream;
  }

  /** The client's SETTINGS came. */
  onSettings(): void {
    if (this.#state !== "greeting") return;
    this.#state = "open";
    this.#timer.cancel();
    this.#startKeepaliveTimer(this.#options.limits.keepaliveIntervalMs);
  }

  /** Something came. */
  recordActivity(): void {
    this.#lastReceivedAt = this.#options.clock.now();
  }

  drain(): void {
    if (this.#state === "greeting") return this.endDrain();
    if (this.#state !== "open") return;
    this.#state = "draining";
    this.#options.sendControl(goAwayFrame(MAX_STREAM_ID, ErrorCode.noError, ""));
    this.#options.sendControl(pingFrame(DRAIN_PING));
  }

  /** Closes without waiting for the client. The final GOAWAY tells it that its later requests are safe to repeat. */
  endDrain(): void {
    if (this.acceptsFrames && this.#lastStream === MAX_STREAM_ID) this.#sendFinalGoAway();
    this.#options.flush();
    this.destroy();
  }

  /** A ping of ours came back. */
  onPingAck(pingType: number): void {
    if (pingType !== DRAIN_PING || this.#state !== "draining" || this.#lastStream !== MAX_STREAM_ID) return;
    this.#sendFinalGoAway();
    this.closeIfDrained();
  }

  /** The client's GOAWAY: it opens no more streams. */
  onClientGoAway(): void {
    this.#hasClientGoAway = true;
    this.closeIfDrained();
  }

  /** The last stream is over, perhaps. */
  closeIfDrained(): void {
    if (this.#options.streams.size > 0 || !this.acceptsFrames) return;
    if (this.#state === "draining" && this.#lastStream !== MAX_STREAM_ID) return this.#linger();
    if (!this.#hasClientGoAway) return;
    this.#sendFinalGoAway();
    this.#linger();
  }

  /** An error of the connection: says so, and ends it. */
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

  /** The connection is gone. */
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

  /** Pings a client that has said nothing for long, and cuts one that does not answer. */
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
