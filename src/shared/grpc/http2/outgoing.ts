/**
 * The sending half of a stream: the queued messages, the progress of the current message, and the send window. The
 * `Sender` updates it for every frame. Client and server streams extend this class, so that each stream is a single
 * object.
 */
import { PREFIX_BYTES } from "../partial-message.ts";
import type { OutgoingMessage } from "../split-message.ts";
import { Flag } from "./frames.ts";
import type { Linked, LinkedQueue } from "./linked-queue.ts";

/** Backpressure thresholds, in queued bytes. A stream becomes full at `HIGH_WATER` and is drained at `LOW_WATER`. */
const HIGH_WATER = 1 << 20;
const LOW_WATER = HIGH_WATER / 4;
/** The list of waiting messages is compacted once it starts with more than this many cleared slots. */
const MAX_CLEARED_SLOTS = 1_024;

export abstract class Outgoing<S extends Outgoing<S>> implements Linked<S> {
  /** The stream ID, or 0 until one is assigned. IDs are assigned in the order in which streams are opened. */
  id: number;
  /** The stream's send window, in bytes. It can become negative if the peer reduces SETTINGS_INITIAL_WINDOW_SIZE. */
  sendWindow: number;
  headersSent = false;
  isClosed = false;
  /** The queue that contains this stream, if any, and the stream's neighbours in it. */
  queue: LinkedQueue<S> | null = null;
  previous: S | null = null;
  next: S | null = null;
  /** The message being sent, and how many of its bytes have been sent, including the prefix. */
  message: OutgoingMessage | null = null;
  sentBytes = 0;
  /** Length of the gRPC prefix before each message. 0 for the chunks of a plain HTTP body, which must not be empty. */
  prefixBytes: number = PREFIX_BYTES;
  /** Number of messages that have been sent completely. */
  sentMessages = 0;
  /** Total size of the messages that have not been sent completely. */
  queuedBytes = 0;
  /** True from when `queuedBytes` reaches `HIGH_WATER` until it falls to `LOW_WATER`. */
  isFull = false;
  /**
   * Flags of the DATA frame that completes the last queued message. Anything but `none` means that the stream has a
   * single message and ends with it.
   */
  lastFrameFlags: number = Flag.none;
  /** The messages queued after `message`, starting at index `#head`. Earlier slots are null. */
  #waiting: (OutgoingMessage | null)[] | null = null;
  #head = 0;

  constructor(id: number, sendWindow: number) {
    this.id = id;
    this.sendWindow = sendWindow;
  }

  /**
   * Advances to the next message after the current one has been sent. Returns true if the stream was full and has just
   * drained.
   */
  messageSent(): boolean {
    this.queuedBytes -= this.message?.length ?? 0;
    this.sentBytes = 0;
    this.sentMessages += 1;
    this.#takeNext();
    if (!this.isFull || this.queuedBytes > LOW_WATER) return false;
    this.isFull = false;
    return true;
  }

  #takeNext(): void {
    const waiting = this.#waiting;
    this.message = waiting?.[this.#head] ?? null;
    if (waiting === null || this.message === null) {
      this.#waiting = null;
      this.#head = 0;
      return;
    }
    // The list may be long-lived, so it must not retain sent messages.
    waiting[this.#head] = null;
    this.#head += 1;
    if (this.#head <= MAX_CLEARED_SLOTS) return;
    this.#waiting = waiting.slice(this.#head);
    this.#head = 0;
  }

  /** Marks the stream as closed, removes it from its queue and drops its queued messages. */
  close(this: S): void {
    this.isClosed = true;
    this.queue?.remove(this);
    this.message = null;
    this.#waiting = null;
  }

  protected enqueue(message: OutgoingMessage): void {
    if (this.message === null) this.message = message;
    else if (this.#waiting === null) this.#waiting = [message];
    else this.#waiting.push(message);
    this.queuedBytes += message.length;
    if (this.queuedBytes >= HIGH_WATER) this.isFull = true;
  }

  /** Drops all queued messages. */
  protected dequeueAll(): void {
    this.message = null;
    this.#waiting = null;
    this.#head = 0;
    this.queuedBytes = 0;
  }
}
