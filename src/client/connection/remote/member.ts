import type { Clock, Random, Scheduled } from "../../../environment.ts";
import { isError } from "../../../errors.ts";
import { Backoff } from "../backoff.ts";
import type { Channel, Dialler } from "../channel.ts";
import type { RemoteLimits } from "./options.ts";

/** A member that can be talked to now. */
export interface Connected {
  readonly member: Member;
  readonly channel: Channel;
}

/**
 * How it is with the connection. `resting`: the last attempt failed, and the next one is not due yet.
 */
export type ConnectionState =
  | { readonly type: "idle" }
  | { readonly type: "dialling"; readonly attempt: AbortController }
  | { readonly type: "up"; readonly connected: Connected }
  | { readonly type: "resting"; readonly timer: Scheduled }
  | { readonly type: "closed" };

/** What was wrong with an answer, or with its absence. */
export type SuspectReason = "leaderless" | "stopping" | "silent";

export interface MemberPorts {
  readonly clock: Clock;
  readonly random: Random;
  readonly limits: RemoteLimits;
  dial(dialler: Dialler, signal: AbortSignal): Promise<Channel>;
  /** Its standing, or what is thought of it, is another than before. */
  onChange(): void;
}

/** One address: its connection, and what calls have learned about it. */
export class Member {
  readonly dialler: Dialler;
  readonly #ports: MemberPorts;
  readonly #reconnectBackoff: Backoff;
  readonly #suspicionBackoff: Backoff;
  #connectionState: ConnectionState = { type: "idle" };
  #suspectReason: SuspectReason | null = null;
  #suspectedUntil = Number.NEGATIVE_INFINITY;
  /** Why it could not be used last. */
  error: Error | null = null;

  constructor(dialler: Dialler, ports: MemberPorts) {
    const { random, limits } = ports;
    this.dialler = dialler;
    this.#ports = ports;
    this.#reconnectBackoff = new Backoff(random, limits.firstBackOffMs, limits.longestBackOffMs);
    // Longer: a member is left alone for a while, not only for a pause, if there is another.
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

  /** Calls should rather go elsewhere for now. */
  get isSuspected(): boolean {
    return this.#suspectedUntil > this.#ports.clock.now();
  }

  /** It said so, and nothing has shown the contrary since. */
  get isLeaderless(): boolean {
    return this.#suspectReason === "leaderless";
  }

  get suspectedUntil(): number {
    return this.#suspectedUntil;
  }

  /** Begins to connect, if it may. */
  dial(): void {
    if (this.#connectionState.type !== "idle") return;
    const attempt = new AbortController();
    this.#connectionState = { type: "dialling", attempt };
    this.#ports.dial(this.dialler, attempt.signal).then(
      (channel) => this.#onConnected(attempt, channel),
      (error: unknown) => this.#onDialFailed(attempt, error),
    );
    this.#ports.onChange();
  }

  suspect(connected: Connected, reason: SuspectReason, error: Error): void {
    if (this.connected !== connected) return;
    this.error = error;
    this.#suspectReason = reason;
    // Calls that fail together are one reason to doubt, not many.
    if (!this.isSuspected) this.#suspectedUntil = this.#ports.clock.now() + this.#suspicionBackoff.next();
    this.#ports.onChange();
  }

  /** It did what only a member with a leader can. */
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
    switch (state.type) {
      case "dialling":
        state.attempt.abort();
        break;
      case "up":
        state.connected.channel.close();
        break;
      case "resting":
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
    channel.onLost((reason) => {
      if (this.connected !== connected) return;
      channel.close();
      this.error = reason;
      // One that loses each connection at once is no better than one that refuses them.
      this.#backOff();
    });
    this.#ports.onChange();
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
    this.#connectionState = { type: "resting", timer };
    this.#ports.onChange();
  }

  /** A call was answered over its connection: the next one that is lost is the first again. */
  resetBackoff(connected: Connected): void {
    if (this.connected === connected) this.#reconnectBackoff.reset();
  }
}
