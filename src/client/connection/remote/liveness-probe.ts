/**
 * Detects a frozen member, whose connection stays open. A health check is sent whenever the member has been quiet for a
 * while, and any response shows that it is running. A slow request alone therefore never makes it unresponsive. Nor does a
 * slow transfer, behind which the health check waits.
 *
 * HTTP/2 pings cannot do this, because etcd closes a connection that pings more often than every 5 s.
 */
import type { Clock, Scheduled } from "../../../environment.ts";
import { GrpcStatus } from "../../../errors.ts";
import { LIVENESS_PROBE_HEADER, livenessProbe } from "../../../shared/wire/methods.ts";
import { CallFailure, type Channel, sinceTransferMs } from "../channel.ts";

const QUIET_MS = 750;
/** Bounds on the wait for a response, which is otherwise twice the time that the last probe took. */
const MIN_WAIT_MS = 750;
const MAX_WAIT_MS = 5_000;
const CALL = { timeoutMs: 30_000, metadata: { [LIVENESS_PROBE_HEADER]: "true" } };

export interface LivenessProbePorts {
  readonly clock: Clock;
  /** False while there is no other member to move to. */
  readonly isNeeded: () => boolean;
  /** Called when `isUnresponsive` changes. */
  readonly onChange: () => void;
}

export class LivenessProbe {
  readonly #channel: Channel;
  readonly #ports: LivenessProbePorts;
  #heardAt: number;
  #waitMs = MIN_WAIT_MS;
  #timer: Scheduled | null = null;
  #isProbing = false;
  #isUnresponsive = false;
  #isClosed = false;

  constructor(channel: Channel, ports: LivenessProbePorts) {
    this.#channel = channel;
    this.#ports = ports;
    this.#heardAt = ports.clock.now();
    this.start();
  }

  get isUnresponsive(): boolean {
    return this.#isUnresponsive;
  }

  /** Starts probing, if it is needed and has not started. */
  start(): void {
    if (this.#timer === null && this.#ports.isNeeded()) this.#check();
  }

  /** Records a response of any kind. */
  heard(): void {
    this.#heardAt = this.#ports.clock.now();
    if (!this.#isUnresponsive || this.#isClosed) return;
    this.#isUnresponsive = false;
    this.#ports.onChange();
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #check(): void {
    const { clock, isNeeded, onChange } = this.#ports;
    this.#timer = null;
    if (this.#isClosed || !isNeeded()) return;
    this.#hearTransfer();
    const heardAt = this.#heardAt;
    const untilQuietMs = heardAt + QUIET_MS - clock.now();
    if (untilQuietMs >= 1) return this.#after(untilQuietMs, () => this.#check());
    if (!this.#isProbing) void this.#probe();
    this.#after(this.#waitMs, () => {
      this.#hearTransfer();
      const hasStopped = this.#heardAt === heardAt && !this.#isUnresponsive;
      this.#check();
      if (!hasStopped) return;
      this.#isUnresponsive = true;
      onChange();
    });
  }

  #hearTransfer(): void {
    const at = this.#ports.clock.now() - sinceTransferMs(this.#channel);
    // The margin covers the time between the two clock readings.
    if (at > this.#heardAt + 1) this.#heardAt = at;
  }

  #after(ms: number, run: () => void): void {
    this.#timer = this.#ports.clock.after(ms, run);
    this.#timer.deferrable?.();
  }

  async #probe(): Promise<void> {
    const { clock } = this.#ports;
    const sentAt = clock.now();
    this.#isProbing = true;
    const hasResponded = await this.#channel.call(livenessProbe, null, CALL).then(
      () => true,
      (error: unknown) => !(error instanceof CallFailure && error.status === GrpcStatus.deadlineExceeded),
    );
    this.#isProbing = false;
    if (!hasResponded || this.#isClosed) return;
    this.#waitMs = Math.min(MAX_WAIT_MS, Math.max(MIN_WAIT_MS, 2 * (clock.now() - sentAt)));
    this.heard();
    // Otherwise a long wait would delay the next probe.
    this.#timer?.cancel();
    this.#check();
  }
}
