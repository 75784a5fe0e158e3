/**
 * One direction of a connection, as TCP carries it: what is written arrives in order, or not at all once it broke.
 *
 *     write ─▶ queue ─▶ the system's buffer, the way, the receiver's buffer ─▶ read
 *              (the process's)  at most `bufferBytes` that were not read and acknowledged
 */
import type { Scheduled } from "../../environment.ts";
import { InTransit, type Link } from "./link.ts";
import type { VirtualProcess } from "./process.ts";
import type { Action, Timeline } from "./timeline.ts";

/** `open`: the other end exists from then on. `end`: orderly; `reset`: not, and not sent again when it is lost. */
type PacketType = "open" | "data" | "end" | "reset";

/** What both ends have of the systems they run on. */
export interface PipeSystem {
  readonly timeline: Timeline;
  /** Whether bytes arrive in other pieces than they were written in. */
  readonly chunking: boolean;
  /** Chance that what is left of a chunk is cut once more. */
  readonly splitRate: number;
  /** Bytes that a connection may have under way in one direction. */
  readonly bufferBytes: number;
  /** A connection breaks when bytes got no answer for so long. */
  readonly tcpTimeoutMs: number;
  /** The longest time from the opening of a way until bytes that were held up are sent again. */
  readonly retransmitMs: number;
  /** Pipes that wait for a way to open. */
  readonly stalledPipes: Set<Pipe>;
  /** A copy of the pieces in one. */
  join(pieces: readonly Uint8Array[]): Uint8Array;
}

/** A connection's end, as a pipe sees it. */
export interface PipeEnd {
  readonly host: { readonly up: boolean };
  readonly process: VirtualProcess;
  readonly closed: boolean;
  /** Of the receiving end. */
  handleOpen(): void;
  handleData(chunk: Uint8Array): void;
  handleEnd(): void;
  /** Of the sending end. */
  handleDrain(): void;
  /** Of either. */
  fail(code: "ECONNRESET" | "ETIMEDOUT"): void;
}

/** What a clogged line carries at a time: there bytes trickle in, as they do where packets have a size. */
const SEGMENT_BYTES = 1460;
const NO_BYTES = new Uint8Array(0);

export class Pipe implements Action {
  readonly link: Link;
  readonly #system: PipeSystem;
  readonly #from: PipeEnd;
  readonly #to: PipeEnd;
  /** The way back, for what says that bytes were read. */
  readonly #reverse: Link;
  #queue: Uint8Array[] = [];
  #queuedBytes = 0;
  /** Taken by the system and not yet acknowledged. */
  #unacknowledged = 0;
  /** The packet that arrives last, while it may still take more, and when. */
  #tail: Packet | null = null;
  #lastArrival = 0;
  /** What could not arrive, in order; sent again when the way is open. */
  #held: Packet[] = [];
  /** Acknowledgements that could not arrive, and those on their way. */
  #heldAcks = 0;
  #acksInFlight = 0;
  /** The other end is gone and could not say so. */
  #isResetHeld = false;
  /** The sender's system knows nothing of it any more, so that nothing is sent again. */
  #isDropped = false;
  /** Something got lost for good: what comes behind it must not arrive. */
  #hasGap = false;
  /** `#held` is being sent again. */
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

  /** Bytes that the system has not taken. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** Whether it is a host's to send on it. */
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

  /** Behind all that is under way. A reset that can't leave now is lost, and all that waits with it. */
  close(type: "end" | "reset"): void {
    this.#queue = [];
    this.#queuedBytes = 0;
    if (type === "reset" && (this.#isObstructed || this.#held.length > 0)) this.drop();
    else this.#send(type, NO_BYTES);
  }

  /** The sender's system forgets it. What is on its way arrives, but nothing behind what was held up. */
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

  /** The first packet: the other end is told of the connection. */
  open(): void {
    this.#send("open", NO_BYTES);
  }

  /** So many bytes were read by the other end. */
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

  /** Bytes came to an end that is gone: its system answers with a reset, if that gets through. */
  respondWithReset(): void {
    if (this.#from.closed) return;
    if (this.#reverse.blocked) {
      this.#isResetHeld = true;
      this.#startTimeout();
    } else {
      this.#reverse.send({ fire: () => this.#from.fail("ECONNRESET") });
    }
  }

  /** A packet is through, in the order of sending, unless it got lost on the way: then it and all behind it wait. */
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

  /** The line is clogged no more: all that is under way arrives by then. */
  setLastArrival(latest: number): void {
    this.#lastArrival = latest;
  }

  /** A way may be open again. */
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

  /** The timeline's: what was held up arrives, one packet each time. */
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

  /** Hands over to the system what fits. */
  #fillKernelBuffer(): void {
    const system = this.#system;
    for (;;) {
      const bytes = Math.min(this.#queuedBytes, system.bufferBytes - this.#unacknowledged);
      if (bytes <= 0) return;
      this.#queuedBytes -= bytes;
      this.#transmit(system.join(this.#dequeue(bytes)));
    }
  }

  /** The first pieces of the queue, cut so that they are so many bytes. */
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

  /** How many of so many bytes travel together. */
  #nextPacketSize(bytes: number): number {
    const { chunking, splitRate } = this.#system;
    const { random, bytesPerMs } = this.link;
    if (bytes > 1 && chunking && random.chance(splitRate)) return 1 + random.below(bytes - 1);
    return bytesPerMs === Number.POSITIVE_INFINITY ? bytes : Math.min(bytes, SEGMENT_BYTES);
  }

  #send(type: PacketType, bytes: Uint8Array): void {
    const arrival = this.link.arrivalOf(bytes.length);
    const tail = this.#tail;
    const isLost = this.#isObstructed;
    if (arrival <= this.#lastArrival && type === "data" && tail?.type === "data" && tail.isLost === isLost) {
      // It would overtake, so it has to wait for what is before it; the other end then reads both at once.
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

  /** Sends again, some time after the way has opened: TCP tries less often the longer it gets no answer. */
  #scheduleRetransmit(): void {
    if (this.#isRetransmitting) return;
    this.#isRetransmitting = true;
    const { timeline, retransmitMs } = this.#system;
    const wait = Math.min(retransmitMs, timeline.now - this.#heldSince) * this.link.random.fraction();
    this.link.send(this, wait);
  }

  /** Something gets no answer: patience begins to run out. */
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
  /** The way was blocked when it left. */
  readonly isLost: boolean;
  /** What caught up with it on the way. */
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
