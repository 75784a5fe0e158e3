/**
 * Streams the newest snapshot on disk to peers that are too far behind to catch up from the log. Only a few chunks are
 * unacknowledged at a time, which bounds memory and lets heartbeats through. An interrupted transfer resumes from the
 * last acknowledged offset.
 */

import type { Clock, Logger, MemberId, Scheduled } from "../../environment.ts";
import type { SnapshotMeta } from "../consensus/engine.ts";
import type { GroupStorage, SnapshotReader } from "../persistence/storage.ts";
import type { TransferObserver } from "./counters.ts";
import { AckState, encodeChunk, type SnapshotAck } from "./snapshot-frames.ts";

/** Maximum number of unacknowledged chunks per peer. */
const WINDOW_CHUNKS = 8;
/** Maximum acknowledgement timeout, as a multiple of `resendMs`. */
const MAX_TIMEOUT_FACTOR = 4;
/** A transfer fails after this multiple of `resendMs` without progress. */
const GIVE_UP_FACTOR = 15;
/**
 * Pause before a retry, as a multiple of `resendMs`, after the peer refused the snapshot (for example because its disk
 * is full) or reading it failed. Repeated partial transfers are expensive for both members.
 */
const RETRY_PAUSE_FACTOR = 5;

/** The transfer of one snapshot to one peer. Offsets are in bytes, and times are from the monotonic clock. */
class Transfer {
  readonly to: MemberId;
  readonly reader: SnapshotReader;
  sent = 0;
  acked = 0;
  /**
   * Number of chunks that may be in flight. Starts at one and, unless `isSlow` is set, doubles with each
   * acknowledgement that makes progress, up to `WINDOW_CHUNKS`.
   */
  window = 1;
  /**
   * Set after a chunk appears to be lost; limits the window to one chunk. A connected link does not drop frames, so the
   * chunk is probably queued on a slow link, and resending a whole window would lengthen that queue.
   */
  isSlow = false;
  /**
   * The acknowledgement timeout, as a multiple of `resendMs`. It doubles after a timeout, because a link that was slow
   * once may stay slow.
   */
  timeoutFactor = 1;
  progressAt: number;
  sentAt: number;
  reading = false;
  isFinished = false;
  onEnded: ReturnType<TransferObserver>;

  constructor(to: MemberId, reader: SnapshotReader, now: number) {
    this.to = to;
    this.reader = reader;
    this.progressAt = now;
    this.sentAt = now;
  }
}

export class SnapshotSender {
  readonly #transfers = new Map<MemberId, Transfer>();
  readonly #opening = new Set<MemberId>();
  /** Peers whose transfer was refused or could not be read, and that are waiting out the pause before a retry. */
  readonly #paused = new Map<MemberId, { readonly index: number; readonly timer: Scheduled }>();
  /** Incremented by `stop`, so that a snapshot that was being opened at that time is not sent. */
  #generation = 0;
  readonly #storage: GroupStorage;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #started: TransferObserver | undefined;
  readonly #chunkBytes: number;
  readonly #resendMs: number;
  readonly #send: (to: MemberId, pieces: readonly Uint8Array[]) => boolean;
  readonly #isQueued: (to: MemberId) => boolean;
  readonly #sent: (to: MemberId, index: number, ok: boolean) => void;
  readonly #unreadable: () => void;

  constructor(options: {
    storage: GroupStorage;
    clock: Clock;
    logger: Logger;
    /** Maximum bytes of snapshot data in one message. */
    chunkBytes: number;
    /** Chunks are considered lost after this long without an acknowledgement. */
    resendMs: number;
    send: (to: MemberId, pieces: readonly Uint8Array[]) => boolean;
    /** Returns true if data for the peer is still queued on this machine. */
    isQueued: (to: MemberId) => boolean;
    /** Called when a transfer has succeeded or failed. */
    sent: (to: MemberId, index: number, ok: boolean) => void;
    /** Called when the newest snapshot cannot be read, so that a new one is taken. */
    unreadable: () => void;
    started?: TransferObserver;
  }) {
    this.#started = options.started;
    this.#storage = options.storage;
    this.#clock = options.clock;
    this.#logger = options.logger;
    this.#chunkBytes = options.chunkBytes;
    this.#resendMs = options.resendMs;
    this.#send = options.send;
    this.#isQueued = options.isQueued;
    this.#sent = options.sent;
    this.#unreadable = options.unreadable;
  }

  isSendingTo(peer: MemberId): boolean {
    return this.#transfers.has(peer) || this.#opening.has(peer) || this.#paused.has(peer);
  }

  /** Returns the peer and the snapshot index of each active transfer. */
  sending(): [MemberId, number][] {
    return [...this.#transfers.values()].map(({ to, reader }) => [to, reader.meta.index]);
  }

  /**
   * Starts a transfer, unless one to this peer is already active or paused. Resolves to false if there is no snapshot
   * at or above `index` yet. Never rejects: a snapshot that cannot be opened is reported as a failed transfer.
   */
  async begin(to: MemberId, index: number): Promise<boolean> {
    if (this.isSendingTo(to)) return true;
    const generation = this.#generation;
    this.#opening.add(to);
    let reader: SnapshotReader | null;
    try {
      reader = await this.#storage.openSnapshot();
    } catch (error) {
      this.#logger.error({ error: String(error) }, `cannot open the snapshot to send it: ${String(error)}`);
      this.#unreadable();
      this.#sent(to, index, false);
      return true;
    } finally {
      this.#opening.delete(to);
    }
    if (generation !== this.#generation) {
      if (reader !== null) this.#close(reader);
      this.#sent(to, index, false);
      return true;
    }
    if (reader === null || reader.meta.index < index) {
      if (reader !== null) this.#close(reader);
      return false;
    }
    const transfer = new Transfer(to, reader, this.#clock.now());
    transfer.onEnded = this.#started?.(to);
    this.#transfers.set(to, transfer);
    const { meta, size } = reader;
    this.#logger.info(
      { to: to.toString(16), index: meta.index, bytes: size },
      `sending snapshot ${meta.index} to ${to.toString(16)}`,
    );
    this.#pump(transfer);
    return true;
  }

  ack(from: MemberId, ack: SnapshotAck): void {
    const transfer = this.#transfers.get(from);
    if (transfer === undefined || !isAckFor(ack, transfer.reader.meta)) return;
    if (ack.state === AckState.done) return this.#end(transfer, true);
    if (ack.state === AckState.refused) return this.#pause(transfer);
    if (ack.offset > transfer.reader.size) return;
    if (ack.offset > transfer.acked) {
      transfer.progressAt = this.#clock.now();
      if (!transfer.isSlow) transfer.window = Math.min(2 * transfer.window, WINDOW_CHUNKS);
    }
    // The offset may be lower than an earlier acknowledgement if the receiver has started over.
    transfer.acked = ack.offset;
    if (ack.offset > transfer.sent) transfer.sent = ack.offset;
    this.#pump(transfer);
  }

  /** Restarts the timeouts, because the peer has received a part of a chunk, or of a frame that precedes it. */
  receipt(peer: MemberId): void {
    const transfer = this.#transfers.get(peer);
    if (transfer !== undefined) transfer.progressAt = this.#clock.now();
  }

  linkUp(peer: MemberId): void {
    const transfer = this.#transfers.get(peer);
    if (transfer === undefined) return;
    transfer.sent = transfer.acked;
    transfer.isSlow = false;
    transfer.timeoutFactor = 1;
    this.#pump(transfer);
  }

  tick(): void {
    const now = this.#clock.now();
    for (const transfer of this.#transfers.values()) {
      // The peer cannot acknowledge data that is still queued locally, so restart the timeouts.
      if (this.#isQueued(transfer.to)) transfer.sentAt = transfer.progressAt = now;
      const lastActivityAt = Math.max(transfer.sentAt, transfer.progressAt);
      if (now - transfer.progressAt > GIVE_UP_FACTOR * this.#resendMs) this.#end(transfer, false);
      else if (now - lastActivityAt > transfer.timeoutFactor * this.#resendMs) this.#handleAckTimeout(transfer);
      if (!transfer.isFinished) this.#pump(transfer);
    }
  }

  /** Fails all transfers. Called when this member loses leadership or stops. */
  stop(): void {
    this.#generation++;
    for (const transfer of this.#transfers.values()) this.#end(transfer, false);
    for (const to of this.#paused.keys()) this.#endPause(to);
  }

  /** Treats the unacknowledged chunks as lost, and falls back to one chunk at a time with a longer timeout. */
  #handleAckTimeout(transfer: Transfer): void {
    if (transfer.sent === transfer.acked) return;
    transfer.sent = transfer.acked;
    transfer.isSlow = true;
    transfer.window = 1;
    transfer.timeoutFactor = Math.min(2 * transfer.timeoutFactor, MAX_TIMEOUT_FACTOR);
  }

  #pump(transfer: Transfer): void {
    if (transfer.reading || transfer.isFinished) return;
    const finished = transfer.sent >= transfer.reader.size && transfer.reader.size > 0;
    if (finished || transfer.sent - transfer.acked >= transfer.window * this.#chunkBytes) return;
    transfer.reading = true;
    const offset = transfer.sent;
    transfer.reader.read(offset, this.#chunkBytes).then(
      (content) => {
        transfer.reading = false;
        if (transfer.isFinished) return;
        if (transfer.sent !== offset) return this.#pump(transfer);
        const { meta, size } = transfer.reader;
        if (!this.#send(transfer.to, encodeChunk({ meta, size, offset, content }))) return;
        transfer.sent = offset + content.length;
        transfer.sentAt = this.#clock.now();
        this.#pump(transfer);
      },
      (error: unknown) => {
        transfer.reading = false;
        // The read failed because the transfer ended and closed the file.
        if (transfer.isFinished) return;
        this.#logger.error({ error: String(error) }, `cannot read the snapshot to send it: ${String(error)}`);
        this.#unreadable();
        this.#pause(transfer);
      },
    );
  }

  #end(transfer: Transfer, ok: boolean): void {
    if (transfer.isFinished) return;
    this.#removeTransfer(transfer, ok);
    this.#sent(transfer.to, transfer.reader.meta.index, ok);
  }

  /**
   * Ends a failed transfer, but reports the failure only after a pause, so that the engine does not retry immediately.
   */
  #pause(transfer: Transfer): void {
    const { to, reader } = transfer;
    this.#removeTransfer(transfer, false);
    const timer = this.#clock.after(RETRY_PAUSE_FACTOR * this.#resendMs, () => this.#endPause(to));
    this.#paused.set(to, { index: reader.meta.index, timer });
  }

  #endPause(to: MemberId): void {
    const pause = this.#paused.get(to);
    if (pause === undefined) return;
    pause.timer.cancel();
    this.#paused.delete(to);
    this.#sent(to, pause.index, false);
  }

  #removeTransfer(transfer: Transfer, ok: boolean): void {
    transfer.onEnded?.(ok);
    transfer.isFinished = true;
    this.#transfers.delete(transfer.to);
    this.#close(transfer.reader);
  }

  #close(reader: SnapshotReader): void {
    reader.close().catch((error: unknown) => {
      this.#logger.warn({ error: String(error) }, `cannot close a snapshot: ${String(error)}`);
    });
  }
}

function isAckFor(ack: SnapshotAck, meta: SnapshotMeta): boolean {
  return ack.index === meta.index && ack.epoch === meta.epoch;
}
