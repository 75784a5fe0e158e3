/**
 * Interfaces for all side effects: time, randomness, disk, network and logging.
 *
 * Types only. `src/shared/node/` implements them for a real machine and `src/simulator/virtual/` for a simulated one.
 * Pure modules do not use them: they receive the time with each input.
 */

/** A member ID: an unsigned 64-bit integer, as in etcd. `0n` means no member. */
export type MemberId = bigint;

/** A cluster ID: an unsigned 64-bit integer that is the same on every member. */
export type ClusterId = bigint;

/** Identifies a replicated log and its keyspace: an unsigned 32-bit integer. A process may host many groups. */
export type GroupId = number;

/** A pending timer or scheduled call. */
export interface Scheduled {
  /** Cancels the call if it has not run yet. */
  cancel(): void;
  /**
   * Marks a timer that achieves nothing while the system is idle, such as a heartbeat or a poll. Only a simulated clock
   * has this method: when it skips idle time, it postpones the timer by the time skipped.
   */
  deferrable?(deferral?: Deferral): void;
}

/** The conditions on postponing a timer. See `Scheduled.deferrable`. */
export interface Deferral {
  /** The timer must still fire within this many ms. Default: no limit. */
  readonly withinMs?: number;
  /** For a poll: postpone it only if the store had not changed for this many ms when the timer was set. */
  readonly unchangedMs?: number;
  /** The lease that the timer renews. Its expiry is postponed too. */
  readonly lease?: bigint | undefined;
  /** Called with the ms skipped, so that the timer's owner can move its own deadlines. */
  readonly onDeferred?: (ms: number) => void;
}

/** A source of time and timers. */
export interface Clock {
  /** Returns monotonic time in milliseconds, possibly fractional. */
  now(): number;
  /**
   * Returns Unix time in milliseconds. It can jump and differs between machines, so measure durations with `now()`.
   * Schedules and delayed messages depend on it: clock skew can make them early or late, but does not lose or repeat
   * them.
   */
  wallClock(): number;
  /**
   * Calls `run` once after `delayMs`, which has no upper limit. The timer keeps the process alive only if `held` is
   * true.
   */
  after(delayMs: number, run: () => void, held?: boolean): Scheduled;
  /** Calls `run` at the end of this event-loop iteration, after the events that are already pending. */
  soon(run: () => void): void;
  /** Calls `run` once the current event has been fully handled: no later than `soon`, and often earlier. */
  afterEvent(run: () => void): void;
  /** Calls a handler so that its `Date` follows `wallClock()`. Only the clock of a test cluster's client has this method. */
  runHandler?<T>(run: () => T): T;
  /** Whether the process uses little of the memory that it may. Undefined if that is unknown, as with a simulated clock. */
  hasSpareMemory?(): boolean | undefined;
}

/** A source of random numbers. */
export interface Random {
  /** A uniform unsigned 32-bit integer. */
  uint32(): number;
  /** A uniform unsigned 64-bit integer. */
  uint64(): bigint;
}

/** Common disk error codes. The operating system may report others. */
export type DiskErrorCode = "ENOENT" | "EEXIST" | "ENOSPC" | "EIO" | "EACCES" | "EROFS" | "EBUSY" | (string & {});

/** The error of a failed disk operation. */
export interface DiskError extends Error {
  readonly code: DiskErrorCode;
}

/** An open file. Offsets and sizes are in bytes. Operations on one file may overlap, and the caller must order them. */
export interface DiskFile {
  readonly path: string;
  size(): Promise<number>;
  /** Reads up to `into.length` bytes at `offset`; resolves to the number read (0 at the end of the file). */
  read(into: Uint8Array, offset: number): Promise<number>;
  /** Writes the buffers in `pieces` consecutively, starting at `offset`. The data is not durable until `sync`. */
  write(pieces: readonly Uint8Array[], offset: number): Promise<void>;
  /** Makes the file's data and size durable. If it rejects, the state of all unsynced data is unknown. */
  sync(): Promise<void>;
  /**
   * Performs `write` and then `sync`, with as few I/O round trips as the platform allows. ENOSPC or EDQUOT means that
   * the write did not fit and may be retried. A failed sync never rejects with these codes, even if the operating
   * system reported one.
   */
  writeAndSync(pieces: readonly Uint8Array[], offset: number): Promise<void>;
  /**
   * A faster `writeAndSync` for logs. It may overwrite or extend the file with up to 4 KiB of zeros after the written
   * data, and must not overlap with another operation on the file.
   */
  append?(pieces: readonly Uint8Array[], offset: number): Promise<void>;
  truncate(size: number): Promise<void>;
  close(): Promise<void>;
}

export interface Disk {
  /**
   * Opens a file. With `read`, it must exist. With `write`, it is opened for reading and writing, and created if
   * missing. With `create`, it must not exist.
   */
  open(path: string, mode: "read" | "write" | "create"): Promise<DiskFile>;
  /** Returns the sorted names of a directory's entries. */
  list(directory: string): Promise<string[]>;
  /** Creates a directory and its parents. */
  makeDirectory(directory: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  /** Removes a file, or a directory recursively. Succeeds if the path does not exist. */
  remove(path: string): Promise<void>;
  /** Makes creations, renames and removals in a directory durable. */
  syncDirectory(directory: string): Promise<void>;
  /**
   * Locks the directory until this process exits or calls `release`.
   * @throws DiskError with code EBUSY if another process holds the lock.
   */
  lock(
    directory: string,
    options?: LockOptions,
  ): Promise<{
    release(): Promise<void>;
    /** Resolves to true if another process has removed the lock, as it may while this one is suspended. */
    isLost?(): Promise<boolean>;
  }>;
}

/** Options of `Disk.lock`. */
export interface LockOptions {
  /** Leaves the lock files of dead processes, so that the directory is unchanged after `release`. */
  readonly keepStale?: boolean;
}

/** One end of a byte stream between two processes. */
export interface Connection {
  /** The remote address, for logging. */
  readonly remote: string;
  /**
   * Queues the buffers in `pieces` for sending. Returns the number of queued bytes that the operating system has not
   * accepted yet.
   */
  write(pieces: readonly Uint8Array[]): number;
  /**
   * Sets the data handler. Each event of a connection has at most one handler. The close handler is called exactly
   * once, and no event follows it.
   */
  onData(handle: (chunk: Uint8Array) => void): void;
  onClose(handle: (reason: Error | null) => void): void;
  /**
   * Sets a handler that receives large chunks without a copy. Such a chunk is valid only during the call. If `handle`
   * returns false, a copy goes to the `onData` handler instead.
   */
  onBorrowedData?(handle: (chunk: Uint8Array) => boolean): void;
  /** Sets the handler that is called whenever the write queue becomes empty. */
  onDrain(handle: () => void): void;
  /** Stops receiving data until `resume` is called (flow control). */
  pause(): void;
  resume(): void;
  /** Closes the connection immediately. Queued bytes may be lost. */
  destroy(reason?: Error): void;
}

/** An address to listen on or to connect to. */
export interface Address {
  readonly host: string;
  readonly port: number;
  /** The path of a Unix socket. If set, `host` repeats it and `port` is 0. */
  readonly path?: string;
  /** Whether the address comes from an `https://` or `unixs://` URL. */
  readonly tls?: boolean;
  /** If true, a listener on 0.0.0.0 accepts no IPv6 connections. */
  readonly ipv4Only?: boolean;
}

export interface Listener {
  readonly address: Address;
  close(): Promise<void>;
}

export interface Network {
  listen(address: Address, accept: (connection: Connection) => void): Promise<Listener>;
  /**
   * Rejects if the connection is refused or is not established within `timeoutMs`. A name lookup before that has its own
   * `timeoutMs`. If it takes longer, the error's code is `EINPROGRESS`, and a later call uses the same lookup's result.
   */
  connect(address: Address, timeoutMs: number): Promise<Connection>;
}

/** A structured logger. Each method takes machine-readable `fields` and a human-readable `message`. */
export interface Logger {
  debug(fields: Readonly<Record<string, unknown>>, message: string): void;
  info(fields: Readonly<Record<string, unknown>>, message: string): void;
  warn(fields: Readonly<Record<string, unknown>>, message: string): void;
  error(fields: Readonly<Record<string, unknown>>, message: string): void;
}

export interface Environment {
  readonly clock: Clock;
  readonly random: Random;
  readonly disk: Disk;
  readonly network: Network;
  readonly logger: Logger;
  /** Returns the CPU time that the process has used, in milliseconds. Absent if work takes no time, as in simulations. */
  readonly cpuMs?: () => number;
}
