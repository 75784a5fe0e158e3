/** Tracks whether a consumer still holds a delivered message, and reports its loss to the application. */
import type { Clock, Scheduled } from "../../../environment.ts";
import type { QuorateError } from "../../../errors.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { fenced } from "../errors.ts";
import type { Claim } from "./claim.ts";

export class DeliveryState {
  /** Whether a settlement is in flight, or has succeeded. */
  isSettling = false;
  readonly #claim: Claim;
  readonly #messageId: ByteString;
  readonly #unsubscribe: () => void = () => undefined;
  #controller: AbortController | null = null;
  /** Lazily creates the error that explains why the message is no longer held. Null until the attempt ends. */
  #endReason: (() => QuorateError) | null = null;
  #onLost: ((reason: QuorateError) => void) | null = null;
  #visibilityTimer: Scheduled | null = null;

  constructor(claim: Claim, messageId: ByteString) {
    this.#claim = claim;
    this.#messageId = messageId;
    this.#unsubscribe = claim.onEnd((reason) => this.lose(() => reason));
  }

  get held(): boolean {
    return this.#claim.held && this.#endReason === null;
  }

  get hasEnded(): boolean {
    return this.#endReason !== null;
  }

  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (!this.held && !this.#controller.signal.aborted) this.#controller.abort(this.reason);
    return this.#controller.signal;
  }

  /** Whether `signal` has been read. */
  get isAbortable(): boolean {
    return this.#controller !== null;
  }

  /** Names the message in errors. */
  get description(): string {
    return `the message ${this.#messageId}`;
  }

  /** Why the message is no longer held. */
  get reason(): QuorateError {
    return this.#endReason === null ? fenced(this.description) : this.#endReason();
  }

  onLost(handle: (reason: QuorateError) => void): void {
    if (this.held) this.#onLost = handle;
    else handle(this.reason);
  }

  /** Restarts the visibility timer, which a settlement or the end of the attempt stops. */
  expireIn(clock: Clock, ms: number, onExpired: () => void): void {
    this.#visibilityTimer?.cancel();
    if (this.#endReason === null) this.#visibilityTimer = clock.after(ms, onExpired);
  }

  /** @throws QuorateError if the message is no longer held, or a settlement is already in flight */
  beginSettlement(): void {
    if (!this.held) throw this.reason;
    if (this.isSettling) throw fenced(this.description);
    this.isSettling = true;
    this.#visibilityTimer?.cancel();
  }

  /** Like `end`, and reports the loss to `onLost`. */
  lose(reason?: () => QuorateError): void {
    if (this.#endReason !== null) return;
    this.end(reason);
    this.#onLost?.(this.reason);
  }

  end(reason: () => QuorateError = () => fenced(this.description)): void {
    if (this.#endReason !== null) return;
    this.#endReason = reason;
    this.#unsubscribe();
    this.#visibilityTimer?.cancel();
    this.#controller?.abort(reason());
  }
}
