/**
 * Streams the newest snapshot on disk to peers that are too far behind for the log: a few chunks ahead of what the
 * peer has acknowledged, so that memory stays bounded and heartbeats get through; taken up again where it broke.
 */

import type { Clock, Logger, MemberId, Scheduled } from "../../environment.ts";
import type { SnapshotMeta } from "../consensus/engine.ts";
import type { GroupStorage, SnapshotReader } from "../persistence/storage.ts";
import type { TransferObserver } from "./counters.ts";
import { AckState, encodeChunk, type SnapshotAck } from "./snapshot-frames.ts";

/** The most chunks sent and not acknowledged, per peer. */
const WINDOW_CHUNKS = 8;
/** How many times as long as at first an acknowledgement is waited for at most. */
const MAX_TIMEOUT_FACTOR = 4;
/** Without progress for so many times as long as it takes to send again, the transfer failed. */
const GIVE_UP_FACTOR = 15;
/**
 * And a peer that refused (its disk is full, say), or could not be sent all, is left alone for so many: half a snapshot each
 * time costs both of them.
 */
const RETRY_PAUSE_FACTOR = 5;

/** One snapshot on its way to one peer. Offsets in bytes, times on the clock. */
class Transfer {
  readonly to: MemberId;
  readonly reader: SnapshotReader;
  sent = 0;
  acked = 0;
  /** Chunks that may be on their way: one at first, then ever more. */
  window = 1;
  /**
   * Something seemed lost: from now on one chunk at a time. Links lose nothing while they are up, so that it is rather in
   * the queue of a slow one, and all that is sent again makes that longer.
   */
  isSlow = false;
  /** How long an acknowledgement is waited for, in multiples of the time given: what takes longer once may do so always. */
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
  /** Peers that refused, or could not be sent all, until it is tried again. */
  readonly #paused = new Map<MemberId, { readonly index: number; readonly timer: Scheduled }>();
  /** Counts the stops: what was being opened at one is not sent any more. */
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
    /** The most bytes of a snapshot in one message. */
    chunkBytes: number;
    /** Without an acknowledgement for this long, what was sent counts as lost. */
    resendMs: number;
    send: (to: MemberId, pieces: readonly Uint8Array[]) => boolean;
    /** Whether some of what was sent has not left this machine yet. */
    isQueued: (to: MemberId) => boolean;
    /** The transfer is over. */
    sent: (to: MemberId, index: number, ok: boolean) => void;
    /** The newest snapshot cannot be read, and will not get better: a newer one is needed. */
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

  /** Who is being sent a snapshot, and of which index. */
  sending(): [MemberId, number][] {
    return [...this.#transfers.values()].map(({ to, reader }) => [to, reader.meta.index]);
  }

  /**
   * Begins; resolves to false if there is no snapshot of at least `index` yet. Never rejects: a snapshot that cannot be
   * opened is a transfer that failed.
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
    // An offset behind what is acknowledged: the receiver started anew.
    transfer.acked = ack.offset;
    if (ack.offset > transfer.sent) transfer.sent = ack.offset;
    this.#pump(transfer);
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
      // Nobody can have answered it yet.
      if (this.#isQueued(transfer.to)) transfer.sentAt = transfer.progressAt = now;
      const lastActivityAt = Math.max(transfer.sentAt, transfer.progressAt);
      if (now - transfer.progressAt > GIVE_UP_FACTOR * this.#resendMs) this.#end(transfer, false);
      else if (now - lastActivityAt > transfer.timeoutFactor * this.#resendMs) this.#handleAckTimeout(transfer);
      if (!transfer.isFinished) this.#pump(transfer);
    }
  }

  /** This member does not lead any more, or stops. */
  stop(): void {
    this.#generation++;
    for (const transfer of this.#transfers.values()) this.#end(transfer, false);
    for (const to of this.#paused.keys()) this.#endPause(to);
  }

  /** What was sent and not acknowledged may be lost. */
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
        // The file was closed under the read.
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

  /** It failed, but that is told only when it may be tried again. */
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
