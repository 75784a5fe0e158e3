/**
 * Detects a dead connection while calls are in flight (gRPC's "client-side keepalive"). After a period of silence the
 * client sends a PING, and it closes the connection if nothing arrives in time. Servers penalize pings on a connection
 * without calls, and pings more frequent than their minimum interval (five minutes by default in gRPC, five seconds in
 * etcd).
 */
import type { Clock, Scheduled } from "../../../environment.ts";

export interface KeepaliveOptions {
  readonly clock: Clock;
  /** How long the connection may be silent before a PING is sent. */
  readonly timeMs: number;
  /** How long to wait for any data after a PING before the connection counts as dead. */
  readonly timeoutMs: number;
  readonly isNeeded: () => boolean;
  readonly ping: () => void;
  readonly onTimeout: () => void;
}

export class Keepalive {
  readonly #options: KeepaliveOptions;
  /** The time at which the client last went from idle to having calls in flight. */
  #neededSince = 0;
  #lastReceivedAt: number;
  /** True if a PING was sent and nothing has arrived since. */
  #isPingOutstanding = false;
  /**
   * The keepalive timer. It is not cancelled when the client becomes idle, because calls start and end far more often
   * than it fires.
   */
  #timer: Scheduled | null = null;

  constructor(options: KeepaliveOptions) {
    this.#options = options;
    this.#lastReceivedAt = options.clock.now();
  }

  /** Starts monitoring. Called when an idle client starts a call. */
  start(): void {
    const { clock, timeMs } = this.#options;
    this.#neededSince = clock.now();
    if (this.#timer === null) this.#startTimer(timeMs);
  }

  /** Records that bytes arrived from the server. */
  recordActivity(): void {
    this.#lastReceivedAt = this.#options.clock.now();
    this.#isPingOutstanding = false;
  }

  close(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #startTimer(delayMs: number): void {
    this.#timer = this.#options.clock.after(delayMs, () => this.#check());
  }

  #check(): void {
    const { clock, timeMs, timeoutMs, isNeeded, ping } = this.#options;
    this.#timer = null;
    if (!isNeeded()) return;
    const now = clock.now();
    const silentMs = now - Math.max(this.#lastReceivedAt, this.#neededSince);
    if (silentMs < timeMs) return this.#startTimer(timeMs - silentMs);
    this.#isPingOutstanding = true;
    ping();
    // The check is deferred until after pending IO, because data that arrived during an event-loop stall proves that
    // the server is alive.
    this.#timer = clock.after(timeoutMs, () => clock.soon(() => this.#checkPingTimeout()));
  }

  #checkPingTimeout(): void {
    // The connection was closed in the meantime.
    if (this.#timer === null) return;
    if (this.#isPingOutstanding) return this.#options.onTimeout();
    this.#check();
  }
}
