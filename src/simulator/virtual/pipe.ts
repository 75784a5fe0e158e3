/**
 * One direction of a simulated TCP connection. Written data arrives in order, and after a permanent loss nothing more
 * arrives.
 *
 *     write ─▶ queue ─────────▶ sender's kernel buffer ─▶ link ─▶ receiver's buffer ─▶ read
 *              (in the process) (together at most `bufferBytes` that are not yet read and acknowledged)
 */
import type { Scheduled } from "../../environment.ts";
import { InTransit, type Link } from "./link.ts";
import type { VirtualProcess } from "./process.ts";
import type { Action, Timeline } from "./timeline.ts";

/**
 * `open` completes the handshake at the accepting end. `end` is an orderly close (FIN). `reset` aborts the connection
 * (RST), and is not retransmitted if it is lost.
 */
type PacketType = "open" | "data" | "end" | "reset";

/** The network settings and state that all pipes share. */
export interface PipeSystem {
  readonly timeline: Timeline;
  /** If true, data may be split into different chunks than it was written in. */
  readonly chunking: boolean;
  /** With `chunking`, the probability that the remainder of a chunk is split again. */
  readonly splitRate: number;
  /** The maximum number of unacknowledged bytes in one direction of a connection. */
  readonly bufferBytes: number;
  /** A connection fails with ETIMEDOUT when its data stays unacknowledged for this long. */
  readonly tcpTimeoutMs: number;
  /** The maximum delay between the reopening of a link and the retransmission of held data. */
  readonly retransmitMs: number;
  /** The pipes that are waiting for a link to reopen or a host to come up. */
  readonly stalledPipes: Set<Pipe>;
  /** Concatenates the given buffers into a copy. */
  join(pieces: readonly Uint8Array[]): Uint8Array;
}

/** A pipe's view of a connection end. */
export interface PipeEnd {
  readonly host: { readonly up: boolean };
  readonly process: VirtualProcess;
  readonly closed: boolean;
  /**
   * Called on the receiving end when the first packet arrives. `handleData` and `handleEnd` are also called on the
   * receiving end.
   */
  handleOpen(): void;
  handleData(chunk: Uint8Array): void;
  handleEnd(): void;
  /** Called on the sending end when its queue has drained. */
  handleDrain(): void;
  /** Called on either end when the connection fails. */
  fail(code: "ECONNRESET" | "ETIMEDOUT"): void;
}

/** The maximum packet size on a link with limited bandwidth, so that data arrives gradually, as with TCP segments. */
const SEGMENT_BYTES = 1460;
const NO_BYTES = new Uint8Array(0);

export class Pipe implements Action {
  readonly link: Link;
  readonly #system: PipeSystem;
  readonly #from: PipeEnd;
  readonly #to: PipeEnd;
  /** The reverse link, which carries acknowledgements and resets. */
  readonly #reverse: Link;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  /** The number of bytes that the kernel has accepted and the peer has not yet acknowledged. */
  #unacknowledged = 0;
  /** The last packet in flight, into which later data may still be merged. It arrives at `#lastArrival`. */
  #tail: Packet | null = null;
  #lastArrival = 0;
  /** The packets that could not be delivered, in order. They are retransmitted when the link reopens. */
  #held: Packet[] = [];
  /** The number of bytes whose acknowledgement is waiting for the reverse link to reopen. */
  #heldAcks = 0;
  #acksInFlight = 0;
  /** True if the receiving end is closed and its reset is waiting for the reverse link to reopen. */
  #isResetHeld = false;
  /** True once the sender's kernel has discarded the connection, so nothing is retransmitted. */
  #isDropped = false;
  /** True once a packet has been lost permanently. Later packets must not be delivered. */
  #hasGap = false;
  /** True while a retransmission of `#held` is scheduled. */
  #isRetransmitting = false;
  #heldSince = 0;
  #timeout: Scheduled | null = null;

  constructor(system: PipeSystem, from: PipeEnd, to: PipeEnd, link: Link, reverse: Link) {
    this.#system = system;
    this.#from = from;
    this.#to = to;
    this.link = link;
    this.#reverse = reverse;
  }

  /** The number of written bytes that the kernel has not accepted yet. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** Returns true if `host` is the pipe's sender. */
  isFrom(host: PipeEnd["host"]): boolean {
    return this.#from.host === host;
  }

  write(pieces: readonly Uint8Array[]): number {
    let bytes = 0;
    for (const piece of pieces) bytes += piece.length;
    if (bytes === 0) return this.#queuedBytes;
    if (this.#queuedBytes === 0 && bytes <= this.#system.bufferBytes - this.#unacknowledged) {
      this.#transmit(this.#system.join(pieces));
      return 0;
    }
    for (const piece of pieces) if (piece.length > 0) this.#queue.push(piece);
    this.#queuedBytes += bytes;
    this.#fillKernelBuffer();
    return this.#queuedBytes;
  }

  /**
   * Discards the queue and sends the close after the data in flight. If the link is blocked, the receiving host is down
   * or packets await retransmission, a reset is lost, along with those packets.
   */
  close(type: "end" | "reset"): void {
    this.#queue = [];
    this.#queuedBytes = 0;
    if (type === "reset" && (this.#isObstructed || this.#held.length > 0)) this.drop();
    else this.#send(type, NO_BYTES);
  }

  /** Discards the sender's state. Packets in flight still arrive, unless an earlier packet was held or lost. */
  drop(): void {
    this.#queue = [];
    this.#queuedBytes = 0;
    this.#isDropped = true;
    this.#hasGap ||= this.#held.length > 0;
    this.#held = [];
    this.#heldAcks = 0;
    this.#isResetHeld = false;
    this.#cancelTimeout();
  }

  /** Sends the first packet, which announces the connection to the accepting end. */
  open(): void {
    this.#send("open", NO_BYTES);
  }

  /** Acknowledges bytes that the receiving end has read. */
  acknowledge(bytes: number): void {
    if (this.#reverse.blocked) {
      this.#heldAcks += bytes;
      this.#startTimeout();
    } else if (this.#queuedBytes === 0) {
      this.#unacknowledged -= bytes;
    } else {
      if (this.#acksInFlight === 0) {
        this.#reverse.send({ fire: () => this.#from.process.enter(() => this.#handleAck()) });
      }
      this.#acksInFlight += bytes;
    }
  }

  /**
   * Responds with a reset to a packet that reached a closed end. The reset is held while the reverse link is blocked.
   */
  respondWithReset(): void {
    if (this.#from.closed) return;
    if (this.#reverse.blocked) {
      this.#isResetHeld = true;
      this.#startTimeout();
    } else {
      this.#reverse.send({ fire: () => this.#from.fail("ECONNRESET") });
    }
  }

  /**
   * Handles a packet at its arrival time, in sending order. If it cannot be delivered, it and all later packets wait
   * for retransmission, or are discarded if the sender has dropped the connection.
   */
  arrive(packet: Packet): void {
    if (this.#tail === packet) this.#tail = null;
    const isDeliverable = !packet.isLost && !this.#isObstructed && this.#held.length === 0;
    if (this.#isDropped) {
      this.#hasGap ||= !isDeliverable;
      if (!this.#hasGap) this.#deliver(packet);
      return;
    }
    if (isDeliverable) {
      this.#deliver(packet);
      return;
    }
    this.#held.push(packet);
    this.#startTimeout();
    if (!this.#isObstructed) this.#scheduleRetransmit();
  }

  /** Records that all packets in flight arrive by `latest`, because the bandwidth limit was lifted. */
  setLastArrival(latest: number): void {
    this.#lastArrival = latest;
  }

  /** Resends held acknowledgements, resets and packets if their link has reopened. */
  retry(): void {
    if (this.#heldAcks > 0 && !this.#reverse.blocked) {
      const acks = this.#heldAcks;
      this.#heldAcks = 0;
      this.acknowledge(acks);
    }
    if (this.#isResetHeld && !this.#reverse.blocked) {
      this.#isResetHeld = false;
      this.respondWithReset();
    }
    if (this.#held.length > 0 && !this.#isObstructed) this.#scheduleRetransmit();
    if (!this.#isStalled) this.#cancelTimeout();
  }

  /** Called by the timeline to deliver held packets, one per event. */
  fire(): void {
    this.#isRetransmitting = false;
    if (this.#isObstructed) return;
    const packet = this.#held.shift();
    if (this.#held.length > 0) {
      this.#isRetransmitting = true;
      this.#system.timeline.schedule(this.#system.timeline.now, this);
    }
    this.#cancelTimeout();
    if (this.#isStalled) this.#startTimeout();
    if (packet !== undefined) this.#deliver(packet);
  }

  #deliver(packet: Packet): void {
    switch (packet.type) {
      case "open":
        return this.#to.handleOpen();
      case "data":
        return this.#to.handleData(
          packet.merged === null ? packet.bytes : this.#system.join([packet.bytes, ...packet.merged]),
        );
      case "end":
        return this.#to.handleEnd();
      case "reset":
        return this.#to.fail("ECONNRESET");
    }
  }

  get #isObstructed(): boolean {
    return this.link.blocked || !this.#to.host.up;
  }

  /** Moves as many queued bytes into the kernel buffer as fit. */
  #fillKernelBuffer(): void {
    const system = this.#system;
    for (;;) {
      const bytes = Math.min(this.#queuedBytes, system.bufferBytes - this.#unacknowledged);
      if (bytes <= 0) return;
      this.#queuedBytes -= bytes;
      this.#transmit(system.join(this.#dequeue(bytes)));
    }
  }

  /** Removes and returns the first `bytes` bytes of the queue, splitting a queued buffer if necessary. */
  #dequeue(bytes: number): Uint8Array[] {
    const taken: Uint8Array[] = [];
    let count = 0;
    for (const piece of this.#queue) {
      const rest = bytes;
      bytes -= piece.length;
      taken.push(bytes < 0 ? piece.subarray(0, rest) : piece);
      if (bytes < 0) this.#queue[count] = piece.subarray(rest);
      else count++;
      if (bytes <= 0) break;
    }
    this.#queue.splice(0, count);
    return taken;
  }

  #transmit(chunk: Uint8Array): void {
    this.#unacknowledged += chunk.length;
    let rest = chunk;
    for (;;) {
      const size = this.#nextPacketSize(rest.length);
      if (size === rest.length) break;
      this.#send("data", rest.subarray(0, size));
      rest = rest.subarray(size);
    }
    this.#send("data", rest);
  }

  /** Chooses how many of the remaining `bytes` go into the next packet. */
  #nextPacketSize(bytes: number): number {
    const { chunking, splitRate } = this.#system;
    const { random, bytesPerMs } = this.link;
    if (bytes > 1 && chunking && random.bernoulli(splitRate)) return 1 + random.below(bytes - 1);
    return bytesPerMs === Number.POSITIVE_INFINITY ? bytes : Math.min(bytes, SEGMENT_BYTES);
  }

  #send(type: PacketType, bytes: Uint8Array): void {
    const arrival = this.link.arrivalOf(bytes.length);
    const tail = this.#tail;
    const isLost = this.#isObstructed;
    if (arrival <= this.#lastArrival && type === "data" && tail?.type === "data" && tail.isLost === isLost) {
      // This data would overtake the previous packet, so it is merged into that packet and read together with it.
      if (tail.merged === null) tail.merged = [bytes];
      else tail.merged.push(bytes);
      return;
    }
    this.#lastArrival = Math.max(this.#lastArrival, arrival);
    this.#tail = new Packet(this, this.#lastArrival, type, bytes, isLost);
    this.#system.timeline.schedule(this.#lastArrival, this.#tail);
  }

  #handleAck(): void {
    this.#unacknowledged -= this.#acksInFlight;
    this.#acksInFlight = 0;
    if (this.#queuedBytes === 0) return;
    this.#fillKernelBuffer();
    if (this.#queuedBytes === 0) this.#from.handleDrain();
  }

  /**
   * Schedules a retransmission after a random delay. The delay's upper bound grows with the outage, like TCP's backoff.
   */
  #scheduleRetransmit(): void {
    if (this.#isRetransmitting) return;
    this.#isRetransmitting = true;
    const { timeline, retransmitMs } = this.#system;
    const wait = Math.min(retransmitMs, timeline.now - this.#heldSince) * this.link.random.fraction();
    this.link.send(this, wait);
  }

  /** Marks the pipe as stalled and starts the TCP timeout, unless it is already running. */
  #startTimeout(): void {
    if (this.#timeout !== null) return;
    const { timeline, tcpTimeoutMs, stalledPipes } = this.#system;
    stalledPipes.add(this);
    this.#heldSince = timeline.now;
    this.#timeout = timeline.at(timeline.now + tcpTimeoutMs, () => {
      this.drop();
      this.#from.fail("ETIMEDOUT");
    });
  }

  get #isStalled(): boolean {
    return this.#held.length > 0 || this.#heldAcks > 0 || this.#isResetHeld;
  }

  #cancelTimeout(): void {
    if (this.#timeout === null) return;
    this.#timeout.cancel();
    this.#timeout = null;
    this.#system.stalledPipes.delete(this);
  }
}

class Packet extends InTransit {
  readonly type: PacketType;
  readonly bytes: Uint8Array;
  /** True if the link was blocked or the receiving host was down when the packet was sent. */
  readonly isLost: boolean;
  /** Later data that was merged into this packet, or null if there is none. */
  merged: Uint8Array[] | null = null;
  readonly #pipe: Pipe;

  constructor(pipe: Pipe, arrival: number, type: PacketType, bytes: Uint8Array, isLost: boolean) {
    super(pipe.link, arrival);
    this.#pipe = pipe;
    this.type = type;
    this.bytes = bytes;
    this.isLost = isLost;
  }

  fire(): void {
    this.#pipe.arrive(this);
  }

  override expedite(arrival: number): void {
    super.expedite(arrival);
    this.#pipe.setLastArrival(arrival);
  }
}
