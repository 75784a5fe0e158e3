import type { Clock, Random, Scheduled } from "../../../environment.ts";
import { isError } from "../../../errors.ts";
import { outsideTrace } from "../../../shared/tracing/context.ts";
import { Listeners } from "../../context/listeners.ts";
import { Backoff } from "../backoff.ts";
import type { Channel, Dialler } from "../channel.ts";
import { deadlineExceeded } from "../no-response.ts";
import { LivenessProbe } from "./liveness-probe.ts";
import type { RemoteLimits } from "./options.ts";

/** An open connection to a member. */
export interface Connected {
  readonly member: Member;
  readonly channel: Channel;
}

/**
 * The state of the connection to a member. `backoff` is the backoff period after a failed attempt or a lost connection.
 */
export type ConnectionState =
  | { readonly type: "idle" }
  | { readonly type: "dialling"; readonly attempt: AbortController }
  | { readonly type: "up"; readonly connected: Connected }
  | { readonly type: "backoff"; readonly timer: Scheduled }
  | { readonly type: "closed" };

/** Why a member is suspected: it has no leader, is shutting down, or did not respond in time. */
export type SuspectReason = "leaderless" | "stopping" | "silent";

export interface MemberPorts {
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: RemoteLimits;
  dial(dialler: Dialler, signal: AbortSignal): Promise<Channel>;
  /** Whether the store knows another member. */
  readonly hasAlternative: () => boolean;
  /** Called when the member's connection state changes, or when it becomes suspected or is cleared. */
  readonly onChange: () => void;
}

/** One member address: its connection, and its health as observed by calls. */
export class Member {
  readonly dialler: Dialler;
  readonly #ports: MemberPorts;
  readonly #reconnectBackoff: Backoff;
  readonly #suspicionBackoff: Backoff;
  /** The reads and watches that move when this member is unresponsive and another one is not. */
  readonly movable: Listeners = new Listeners();
  #connectionState: ConnectionState = { type: "idle" };
  #probe: LivenessProbe | null = null;
  #suspectReason: SuspectReason | null = null;
  #suspectedUntil = Number.NEGATIVE_INFINITY;
  /** The most recent error that made this member unusable, or null if there has been none. */
  error: Error | null = null;

  constructor(dialler: Dialler, ports: MemberPorts) {
    const { random, limits } = ports;
    this.dialler = dialler;
    this.#ports = ports;
    this.#reconnectBackoff = new Backoff(random, limits.firstBackOffMs, limits.longestBackOffMs);
    // This backoff is longer than the reconnect backoff, so that calls avoid a suspected member for a while if another
    // one is available.
    this.#suspicionBackoff = new Backoff(random, 10 * limits.firstBackOffMs, 5 * limits.longestBackOffMs);
  }

  get endpoint(): string {
    return this.dialler.endpoint;
  }

  get connectionState(): ConnectionState {
    return this.#connectionState;
  }

  get connected(): Connected | null {
    return this.#connectionState.type === "up" ? this.#connectionState.connected : null;
  }

  /** True while calls should prefer other members. */
  get isSuspected(): boolean {
    return this.isUnresponsive || this.#suspectedUntil > this.#ports.clock.now();
  }

  /** True while the connection is open, but the member responds to nothing on it. */
  get isUnresponsive(): boolean {
    return this.#probe?.isUnresponsive === true;
  }

  get isResponsive(): boolean {
    return this.connected !== null && !this.isUnresponsive;
  }

  /** True if the last attempt to use the member has failed. Unlike `isSuspected`, it does not end with time. */
  get hasFailed(): boolean {
    return this.connected === null ? this.error !== null : this.isUnresponsive || this.#suspectReason !== null;
  }

  /** Starts probing the connection once the store knows another member. */
  startProbing(): void {
    this.#probe?.start();
  }

  /** Tells the listeners in `movable` to use another member. */
  moveCalls(): void {
    for (const move of this.movable.take()) move(deadlineExceeded(this.endpoint, true));
  }

  /** True if the member reported that it has no leader, and nothing has contradicted that since. */
  get isLeaderless(): boolean {
    return this.#suspectReason === "leaderless";
  }

  get suspectedUntil(): number {
    return this.#suspectedUntil;
  }

  /** Starts a connection attempt if the member is idle. */
  dial(): void {
    if (this.#connectionState.type !== "idle") return;
    const attempt = new AbortController();
    this.#connectionState = { type: "dialling", attempt };
    outsideTrace(() => this.#ports.dial(this.dialler, attempt.signal)).then(
      (channel) => this.#onConnected(attempt, channel),
      (error: unknown) => this.#onDialFailed(attempt, error),
    );
    this.#ports.onChange();
  }

  /** Opens another connection beside the one in use. The caller must close it. */
  async dialSpare(signal: AbortSignal): Promise<Connected> {
    return { member: this, channel: await outsideTrace(() => this.#ports.dial(this.dialler, signal)) };
  }

  suspect(connected: Connected, reason: SuspectReason, error: Error): void {
    if (this.connected !== connected) return;
    this.error = error;
    this.#suspectReason = reason;
    // Calls that fail together advance the backoff only once.
    const now = this.#ports.clock.now();
    if (this.#suspectedUntil <= now) this.#suspectedUntil = now + this.#suspicionBackoff.next();
    this.#ports.onChange();
  }

  /** Clears the suspicion after the member has served a request that requires a leader. */
  clearSuspicion(connected: Connected): void {
    if (this.connected !== connected) return;
    this.#suspicionBackoff.reset();
    if (this.#suspectReason === null) return;
    this.#suspectReason = null;
    this.#suspectedUntil = Number.NEGATIVE_INFINITY;
    this.#ports.onChange();
  }

  close(): void {
    const state = this.#connectionState;
    this.#connectionState = { type: "closed" };
    this.#stopProbing();
    switch (state.type) {
      case "dialling":
        state.attempt.abort();
        break;
      case "up":
        state.connected.channel.close();
        break;
      case "backoff":
        state.timer.cancel();
        break;
      default:
        break;
    }
  }

  #onConnected(attempt: AbortController, channel: Channel): void {
    const state = this.#connectionState;
    if (state.type !== "dialling" || state.attempt !== attempt) return channel.close();
    const connected: Connected = { member: this, channel };
    this.#connectionState = { type: "up", connected };
    this.#suspectReason = null;
    this.#suspectedUntil = Number.NEGATIVE_INFINITY;
    const { clock, hasAlternative, onChange } = this.#ports;
    this.#probe = new LivenessProbe(channel, { clock, isNeeded: hasAlternative, onChange });
    channel.onLost((reason) => {
      if (this.connected !== connected) return;
      this.#stopProbing();
      channel.close();
      this.error = reason;
      // Back off after a lost connection too, in case the member drops every connection immediately.
      this.#backOff();
    });
    this.#ports.onChange();
  }

  #stopProbing(): void {
    this.#probe?.close();
    this.#probe = null;
  }

  #onDialFailed(attempt: AbortController, error: unknown): void {
    const state = this.#connectionState;
    if (state.type !== "dialling" || state.attempt !== attempt) return;
    this.error = isError(error) ? error : new Error(String(error));
    this.#backOff();
  }

  #backOff(): void {
    const timer = this.#ports.clock.after(this.#reconnectBackoff.next(), () => {
      this.#connectionState = { type: "idle" };
      this.#ports.onChange();
    });
    timer.deferrable?.();
    this.#connectionState = { type: "backoff", timer };
    this.#ports.onChange();
  }

  /** Records that a call or a watch has received a response on this connection. */
  recordResponse(connected: Connected): void {
    if (this.connected !== connected) return;
    this.#reconnectBackoff.reset();
    this.#probe?.heard();
  }
}
