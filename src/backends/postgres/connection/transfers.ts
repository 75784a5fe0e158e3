/**
 * Gives large statements and responses the time that a slow link needs. It extends only internal timeouts, never one that
 * a caller chose.
 */

import { outlastsTransfers } from "../../../client/context/admission.ts";
import type { OperationContext } from "../../../client/context/operation-context.ts";
import type { Clock } from "../../../environment.ts";
import type { Connection } from "./pg.ts";

/** A shorter message, such as an error, says nothing about the link. */
export const MIN_TRANSFER_BYTES: number = 4 * 1024;
/** A request whose response keeps breaking off must fail in the end. */
const MAX_DOWNLOADS = 2;
/** An upload gets at most the time that it needs at 5 kB/s. */
export const MAX_MS_PER_BYTE = 0.2;
/** Half of the time that `end_stalled_clients` allows for a response. */
const LONG_RESPONSE_MS = 30_000;
/** A longer gap in a response is a pause of this process or of the link. */
const MAX_GAP_MS = 5_000;
const REMEMBER_MS = 600_000;

export class Transfers {
  readonly #clock: Clock;
  readonly #downloads = new WeakMap<OperationContext, number>();
  readonly #extendedUploads = new WeakSet<OperationContext>();
  /** The extra time for uploads. It is 0 until one has timed out, so that a dead connection is noticed in the usual time. */
  #uploadMsPerByte = 0;
  #longUntil = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether a recent response kept arriving for so long that `end_stalled_clients` could take this client for a paused one. */
  get hasLongResponses(): boolean {
    return this.#clock.now() < this.#longUntil;
  }

  /** Follows one statement until the returned function is called. */
  follow(
    connection: Pick<Connection, "onData">,
    values: readonly unknown[],
    ctx: OperationContext,
    onData?: (bytes: number) => void,
  ): () => void {
    const clock = this.#clock;
    const isInternal = outlastsTransfers(ctx.admission);
    // A session that repeats a write has already chosen a longer timeout.
    const endUpload = isInternal && ctx.admission?.timeoutMs === undefined ? this.#upload(values, ctx) : null;
    let [received, receivingMs, lastAt] = [0, 0, clock.now()];
    const stopListening = connection.onData((bytes) => {
      onData?.(bytes);
      const now = clock.now();
      if (now - lastAt < MAX_GAP_MS) receivingMs += now - lastAt;
      if (receivingMs > LONG_RESPONSE_MS) this.#longUntil = now + REMEMBER_MS;
      lastAt = now;
      if (!isInternal || received >= MIN_TRANSFER_BYTES) return;
      received += bytes;
      if (received < MIN_TRANSFER_BYTES) return;
      const downloads = 1 + (this.#downloads.get(ctx) ?? 0);
      this.#downloads.set(ctx, downloads);
      if (downloads <= MAX_DOWNLOADS) ctx.sinceProgressMs = () => clock.now() - lastAt;
    });
    return () => {
      stopListening();
      endUpload?.();
    };
  }

  /** The server acknowledges no part of a statement, so after an upload has timed out, the next gets more time. */
  #upload(values: readonly unknown[], ctx: OperationContext): (() => void) | null {
    let bytes = 0;
    for (const value of values) if (value instanceof Uint8Array) bytes += value.length;
    if (bytes < MIN_TRANSFER_BYTES) return null;
    if (this.#uploadMsPerByte > 0 && !this.#extendedUploads.has(ctx)) {
      this.#extendedUploads.add(ctx);
      ctx.suspendTimeout(bytes * this.#uploadMsPerByte);
    }
    const sentAt = this.#clock.now();
    const twiceAsLong = (): number => Math.min(MAX_MS_PER_BYTE, (2 * (this.#clock.now() - sentAt)) / bytes);
    const removeListener = ctx.onEnd(({ code }) => {
      if (code === "TIMEOUT") this.#uploadMsPerByte = Math.max(this.#uploadMsPerByte, twiceAsLong());
    });
    return () => {
      removeListener();
      if (ctx.reason === null) this.#uploadMsPerByte = Math.min(this.#uploadMsPerByte, twiceAsLong());
    };
  }
}
