import type { Connection } from "../../environment.ts";
import type { Link } from "./link.ts";
import { Pipe, type PipeEnd, type PipeSystem } from "./pipe.ts";
import type { VirtualProcess } from "./process.ts";
import type { Action } from "./timeline.ts";

/** The maximum size to which buffered chunks are merged for one call of the data handler. */
const MAX_READ_BYTES = 64 * 1024;

const ERROR_MESSAGES = {
  ECONNRESET: "the connection was reset",
  ETIMEDOUT: "the connection timed out: bytes were not acknowledged for too long",
};

/** The machine that hosts one end of a connection. */
export interface ConnectionHost {
  readonly name: string;
  /** True if the machine is powered on. */
  readonly up: boolean;
  /** Unregisters a connection end that has closed. */
  remove(connection: VirtualConnection): void;
}

export interface ConnectionEndOptions {
  readonly system: PipeSystem;
  readonly host: ConnectionHost;
  readonly process: VirtualProcess;
  readonly remote: string;
  /**
   * Set only for the accepting end. Called when the peer's first packet arrives; returns false to refuse the
   * connection.
   */
  readonly accept?: (connection: VirtualConnection) => boolean;
}

/** One end of a connection. */
export class VirtualConnection implements Connection, PipeEnd, Action {
  readonly remote: string;
  readonly host: ConnectionHost;
  readonly process: VirtualProcess;
  readonly #system: PipeSystem;
  readonly #accept: ((connection: VirtualConnection) => boolean) | null;
  #out!: Pipe;
  #in!: Pipe;
  #peer!: VirtualConnection;
  #onData: ((chunk: Uint8Array) => void) | null = null;
  #onClose: ((reason: Error | null) => void) | null = null;
  #onDrain: (() => void) | null = null;
  #unread: Uint8Array[] = [];
  #paused = false;
  /** True while a read of `#unread` is scheduled. */
  #isReadScheduled = false;
  /** True once the peer has closed its end. The close is reported after `#unread` has been delivered. */
  #ended = false;
  #closed = false;
  #reason: Error | null = null;
  #isCloseReported = false;
  /** True if the connection silently drops all traffic. See `blackhole`. */
  #isBlackholed = false;

  constructor(options: ConnectionEndOptions) {
    this.#system = options.system;
    this.host = options.host;
    this.process = options.process;
    this.remote = options.remote;
    this.#accept = options.accept ?? null;
  }

  /** Joins the two ends with a pipe in each direction, and sends the packet that opens the accepting end. */
  static join(dialling: VirtualConnection, accepting: VirtualConnection, forward: Link, reverse: Link): void {
    const system = dialling.#system;
    dialling.#out = accepting.#in = new Pipe(system, dialling, accepting, forward, reverse);
    accepting.#out = dialling.#in = new Pipe(system, accepting, dialling, reverse, forward);
    dialling.#peer = accepting;
    accepting.#peer = dialling;
    dialling.#out.open();
  }

  get closed(): boolean {
    return this.#closed;
  }

  /** The host of the other end. */
  get peerHost(): ConnectionHost {
    return this.#peer.host;
  }

  write(pieces: readonly Uint8Array[]): number {
    if (this.#closed || this.#isBlackholed) return 0;
    if (pieces.length === 0) return this.#out.queuedBytes;
    const { resetRate, random } = this.#out.link;
    if (resetRate > 0 && random.bernoulli(resetRate)) {
      this.reset();
      return 0;
    }
    return this.#out.write(pieces);
  }

  onData(handle: (chunk: Uint8Array) => void): void {
    this.#onData = handle;
    this.#readSoon();
  }

  onClose(handle: (reason: Error | null) => void): void {
    this.#onClose = handle;
    if (this.#closed) this.#reportCloseSoon();
  }

  onDrain(handle: () => void): void {
    this.#onDrain = handle;
  }

  pause(): void {
    this.#paused = true;
  }

  resume(): void {
    this.#paused = false;
    this.#readSoon();
  }

  /**
   * Closes this end. The peer receives the bytes that the kernel has already accepted, and then the close. If this end
   * has unread data, the peer receives a reset instead of an orderly close.
   */
  destroy(reason?: Error): void {
    if (this.#closed) return;
    this.#sendClose(this.#unread.length > 0 ? "reset" : "end");
    this.#close(reason ?? null);
    this.#reportCloseSoon();
  }

  /** Simulates a reset by a middlebox. Both ends fail with ECONNRESET. */
  reset(): void {
    if (this.#closed) return;
    this.#sendClose("reset");
    this.fail("ECONNRESET");
  }

  /**
   * Silently drops all further traffic in both directions, like a firewall that has lost its connection table. Neither
   * end is notified, and new connections are unaffected.
   */
  blackhole(): void {
    for (const end of [this, this.#peer]) {
      end.#isBlackholed = true;
      end.#out.drop();
    }
  }

  /** Resets the connection without calling the close handler, as the kernel does when the owning process dies. */
  abandon(): void {
    if (this.#closed) return;
    this.#sendClose("reset");
    this.#close(null);
  }

  /** Closes this end because its machine lost power. Neither end is notified. */
  powerOff(): void {
    if (this.#closed) return;
    this.#out.drop();
    this.#close(null);
  }

  /** Closes this end with the given error, without notifying the peer. */
  fail(code: "ECONNRESET" | "ETIMEDOUT"): void {
    if (this.#closed) return;
    this.#out.drop();
    this.#close(Object.assign(new Error(`${code}: ${ERROR_MESSAGES[code]}`), { code }));
    this.#reportCloseSoon();
  }

  /** Called by the pipe when the peer's first packet arrives. Accepts the connection or resets it. */
  handleOpen(): void {
    if (this.#closed || this.#accept?.(this) !== true) {
      this.#in.respondWithReset();
      this.abandon();
    }
  }

  /** Called by the pipe when data arrives. */
  handleData(chunk: Uint8Array): void {
    if (this.#isBlackholed) return;
    if (this.#closed) {
      this.#in.respondWithReset();
    } else if (this.#onData !== null && !this.#paused && this.#unread.length === 0 && this.process.isRunnable) {
      this.#in.acknowledge(chunk.length);
      this.#onData(chunk);
    } else {
      this.#unread.push(chunk);
      this.#readSoon();
    }
  }

  /** Called by the pipe when the peer has closed its end. */
  handleEnd(): void {
    if (this.#closed || this.#isBlackholed) return;
    this.#ended = true;
    if (this.#unread.length > 0 || this.#paused) this.#readSoon();
    else this.#end();
  }

  /** Called by the pipe when the kernel has accepted all queued bytes. */
  handleDrain(): void {
    if (!this.#closed) this.#onDrain?.();
  }

  /** Called by the timeline when a scheduled read is due. */
  fire(): void {
    this.process.enter(this.#read);
  }

  #sendClose(type: "end" | "reset"): void {
    if (!this.#isBlackholed) this.#out.close(type);
  }

  #readSoon(): void {
    if (this.#isReadScheduled || this.#paused || this.#closed) return;
    if (!this.#ended && (this.#unread.length === 0 || this.#onData === null)) return;
    this.#isReadScheduled = true;
    if (this.process.isRunnable) this.#system.timeline.schedule(this.#system.timeline.now, this);
    else this.process.enter(this.#read);
  }

  readonly #read = (): void => {
    this.#isReadScheduled = false;
    if (this.#closed || this.#paused) return;
    if (this.#unread.length > 0) {
      if (this.#onData === null) return;
      const chunk = this.#system.join(this.#takeUnread());
      this.#in.acknowledge(chunk.length);
      this.#onData(chunk);
      this.#readSoon();
    } else if (this.#ended) {
      this.#end();
    }
  };

  /** Removes and returns the chunks for one read: as many as fit in `MAX_READ_BYTES`, but at least one. */
  #takeUnread(): Uint8Array[] {
    let bytes = this.#unread[0]?.length ?? 0;
    let count = 1;
    while (count < this.#unread.length) {
      bytes += this.#unread[count]?.length ?? 0;
      if (bytes > MAX_READ_BYTES) break;
      count++;
    }
    return this.#unread.splice(0, count);
  }

  #end(): void {
    this.#out.drop();
    this.#close(null);
    this.process.enter(this.#reportClose);
  }

  #close(reason: Error | null): void {
    this.#closed = true;
    this.#reason = reason;
    this.#unread = [];
    this.host.remove(this);
  }

  #reportCloseSoon(): void {
    const { timeline } = this.#system;
    timeline.at(timeline.now, () => this.process.enter(this.#reportClose));
  }

  readonly #reportClose = (): void => {
    if (this.#isCloseReported || this.#onClose === null) return;
    this.#isCloseReported = true;
    this.#onClose(this.#reason);
  };
}
