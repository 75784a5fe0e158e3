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

/** One replicated log and its keyspace. A process may host many; unsigned 32-bit. */
export type GroupId = number;

/** A pending timer or scheduled call. */
export interface Scheduled {
  /** Cancels the call if it has not run yet. */
  cancel(): void;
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
}

/** A source of random numbers. */
export interface Random {
  /** A uniform unsigned 32-bit integer. */
  uint32(): number;
  /** A uniform unsigned 64-bit integer. */
  uint64(): bigint;
}

/** Error codes a disk answers with, beside others that a system may add. */
export type DiskErrorCode = "ENOENT" | "EEXIST" | "ENOSPC" | "EIO" | "EACCES" | "EROFS" | "EBUSY" | (string & {});

/** What a failing disk operation throws or rejects with. */
export interface DiskError extends Error {
  readonly code: DiskErrorCode;
}

/** An open file. Offsets and sizes in bytes. Operations on one file may overlap; the caller orders them. */
export interface DiskFile {
  readonly path: string;
  size(): Promise<number>;
  /** Reads up to `into.length` bytes at `offset`; resolves to the number read (0 at the end of the file). */
  read(into: Uint8Array, offset: number): Promise<number>;
  /** Writes all pieces one behind the other at `offset`. Not durable until `sync`. */
  write(pieces: readonly Uint8Array[], offset: number): Promise<void>;
  /** Makes data and size durable. After a rejection nothing about unsynced data may be believed. */
  sync(): Promise<void>;
  /**
   * `write`, then `sync`, in as few trips as the machine allows. A rejection with ENOSPC or EDQUOT is the write's: it
   * did not fit and may be tried again. A sync that fails never rejects with these, whatever the system calls it.
   */
  writeAndSync(pieces: readonly Uint8Array[], offset: number): Promise<void>;
  /**
   * A faster `writeAndSync` for logs. It may overwrite or extend the file with up to 4 KiB of zeros after the pieces, and
   * must not overlap with another operation on the file.
   */
  append?(pieces: readonly Uint8Array[], offset: number): Promise<void>;
  truncate(size: number): Promise<void>;
  close(): Promise<void>;
}

export interface Disk {
  /** `read`: must exist. `write`: opened for reading and writing, created if missing. `create`: must not exist. */
  open(path: string, mode: "read" | "write" | "create"): Promise<DiskFile>;
  /** Names in a directory, sorted. */
  list(directory: string): Promise<string[]>;
  /** Creates a directory and its parents. */
  makeDirectory(directory: string): Promise<void>;
  rename(from: string, to: string): Promise<void>;
  /** Removes a file, or a directory with all that is in it. A missing one is no error. */
  remove(path: string): Promise<void>;
  /** Makes creations, renames and removals in a directory durable. */
  syncDirectory(directory: string): Promise<void>;
  /**
   * Takes the directory for this process until it ends or `release` is called.
   * @throws DiskError with code EBUSY if another process has it.
   */
  lock(directory: string, options?: LockOptions): Promise<{ release(): Promise<void> }>;
}

/** Options of `Disk.lock`. */
export interface LockOptions {
  /** Leaves the lock files of dead processes, so that the directory is unchanged after `release`. */
  readonly keepStale?: boolean;
}

/** One end of a byte stream between two processes. */
export interface Connection {
  /** Where the other end is, for log lines. */
  readonly remote: string;
  /** Queues pieces; returns the number of bytes now queued and not yet taken by the system. */
  write(pieces: readonly Uint8Array[]): number;
  /** At most one handler each. `close` comes exactly once, after which nothing else does. */
  onData(handle: (chunk: Uint8Array) => void): void;
  onClose(handle: (reason: Error | null) => void): void;
  /**
   * Offers large chunks without copying them. Such a chunk is valid only during the call. If `handle` returns false, a
   * copy goes to the `onData` handler instead.
   */
  onBorrowedData?(handle: (chunk: Uint8Array) => boolean): void;
  /** Called whenever the queue of `write` ran empty. */
  onDrain(handle: () => void): void;
  /** Flow control: stop or go on receiving. */
  pause(): void;
  resume(): void;
  /** Closes at once; queued bytes may be lost. */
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
  /** A listener on 0.0.0.0 then accepts no IPv6 connections. */
  readonly ipv4Only?: boolean;
}

export interface Listener {
  readonly address: Address;
  close(): Promise<void>;
}

export interface Network {
  listen(address: Address, accept: (connection: Connection) => void): Promise<Listener>;
  /** Rejects if the connection is refused or does not come up within `timeoutMs`. */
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
}
