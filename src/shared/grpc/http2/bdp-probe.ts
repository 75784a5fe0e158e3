/**
 * Delays the acknowledgement of grpc-go's bandwidth probes. grpc-go estimates the bandwidth-delay product (BDP) by
 * sending a PING and a WINDOW_UPDATE whenever it receives data and has no such PING outstanding. With small responses,
 * that doubles the packets and system calls of both ends.
 *
 * The estimate only matters when responses approach the flow-control window. While they are far below it, the
 * acknowledgement is delayed, so the client probes less often. Other pings, such as keepalives, are never delayed.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { Flag, FrameType, frame } from "./frames.ts";

/** Identifies the probe: `bdpPing` in grpc-go's internal/transport/bdp_estimator.go. */
const PAYLOAD = Uint8Array.of(2, 4, 16, 16, 9, 14, 7, 7);
const ACK = frame(FrameType.ping, Flag.ack, 0, PAYLOAD);
/**
 * Acknowledgements are delayed only below this many response bytes, a quarter of the initial window. grpc-go grows its
 * window once the bytes received during a probe reach two thirds of the window.
 */
const SIGNIFICANT_BYTES = 16 * 1024;
const MAX_DELAY_MS = 100;

export class BdpProbe {
  readonly #clock: Clock;
  readonly #send: (frame: Uint8Array) => void;
  /** Set while an acknowledgement is delayed. */
  #timer: Scheduled | null = null;
  /** Response bytes queued since the last acknowledgement, plus those that were still unsent at that time. */
  #bytes = 0;

  constructor(clock: Clock, send: (frame: Uint8Array) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Returns true if the acknowledgement of this PING is delayed, or false if the caller must acknowledge it now. */
  delays(payload: Uint8Array, unsentBytes: number): boolean {
    if (this.#timer !== null || !PAYLOAD.every((byte, at) => byte === payload[at])) return false;
    if (this.#bytes >= SIGNIFICANT_BYTES) {
      this.#bytes = unsentBytes;
      return false;
    }
    this.#timer = this.#clock.after(MAX_DELAY_MS, () => this.#acknowledge(0));
    return true;
  }

  /**
   * Counts a queued response, and sends the delayed acknowledgement once `SIGNIFICANT_BYTES` is reached. `unsentBytes`
   * includes this response.
   */
  queued(bytes: number, unsentBytes: number): void {
    this.#bytes += bytes;
    if (this.#timer !== null && this.#bytes >= SIGNIFICANT_BYTES) this.#acknowledge(unsentBytes);
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  #acknowledge(unsentBytes: number): void {
    this.cancel();
    this.#bytes = unsentBytes;
    this.#send(ACK);
  }
}
