/** The options and results of `q.files()`. */

import type { CallOptions } from "../connection/store.ts";
import type { Session } from "../session/session.ts";
import type { FileStorage } from "./storage.ts";

/** Options for `q.files()`. */
export interface FilesOptions {
  /**
   * Where contents are stored. With several storages, a write goes to all and a read tries them in order. Required,
   * except on an embedded single member, which defaults to the folder `files` in its data directory.
   */
  readonly storage?: FileStorage | readonly FileStorage[];
  /**
   * The session that owns uploads. When it ends, uploads in progress fail and their contents become garbage. Default: a
   * shared session with a TTL of 10 minutes.
   */
  readonly session?: Session;
}

/** A string (stored as UTF-8), bytes, a `Blob`, a web or Node stream, or another async iterable. */
export type FileContents =
  string | ArrayBuffer | ArrayBufferView | Blob | ReadableStream<Uint8Array> | AsyncIterable<Uint8Array | string>;

/** The metadata of one version of a file. */
export interface FileInfo {
  readonly path: string;
  /** The size in bytes. */
  readonly size: number;
  /**
   * The SHA-256 of the contents, in hex. For a file above 1 MiB, it is the SHA-256 of the concatenated digests of the 1
   * MiB blocks, followed by `-` and the number of blocks.
   */
  readonly checksum: string;
  /** The revision of the last put or rename, for `ifRevision`. */
  readonly revision: number;
  /** When the contents were written: Unix time in ms on the writer's clock. */
  readonly modifiedAt: number;
  /** The name of the contents in each storage. */
  readonly object: string;
}

/** A lock, permit or leadership acquired on the cluster that stores the file set. */
export interface FileLock {
  readonly what: string;
  readonly key: string;
  readonly fence: bigint;
  readonly session: Session;
  readonly held: boolean;
}

/** The conditions of a put, delete or rename. They are checked in the transaction that makes the change. */
export interface FileWriteOptions extends CallOptions {
  /** Rejects with `FENCED` unless this lock, or every lock of a multi-lock, is still held. */
  readonly lock?: FileLock | { readonly locks: ReadonlyMap<string, FileLock> };
  /** Rejects with `CONFLICT` unless the file has this revision. 0 means that it must not exist. */
  readonly ifRevision?: number;
}

/** Options for `Files.put`. */
export interface FilePutOptions extends FileWriteOptions {
  /** The size of a stream in bytes, if known. A stream of another length is rejected. */
  readonly size?: number;
  /** Called with the number of bytes passed to the storages so far, and the total if known. */
  readonly onProgress?: (bytes: number, total: number | undefined) => void;
}

/** Options for `Files.rename`. `ifRevision` applies to the source. */
export interface FileRenameOptions extends FileWriteOptions {
  /**
   * Whether to replace an existing target. Default false, so the rename rejects with `ALREADY_EXISTS` if the target
   * exists.
   */
  readonly overwrite?: boolean;
}

/** The byte range to read. As in `Blob.slice`, `end` is exclusive and both are limited to the file's size. */
export interface FileReadOptions extends CallOptions {
  readonly start?: number;
  readonly end?: number;
}

/** Options for `Files.list`. */
export interface FileListOptions extends CallOptions {
  /** Lists only paths that start with this text. */
  readonly prefix?: string;
  /** Lists only paths after this one. Pass the last path of the previous page. */
  readonly after?: string;
  /** Maximum number of files. Default: no limit. */
  readonly limit?: number;
  /** Files per request. Default 500. */
  readonly pageSize?: number;
}

/** Options for `Files.watch`. */
export interface FileWatchOptions extends Pick<CallOptions, "signal"> {
  /** Watches only paths that start with this text. */
  readonly prefix?: string;
  /** The first revision to deliver. Default: changes after iteration starts. */
  readonly from?: number;
}

/** A watch event. A rename is a deletion and a put with the same revision. */
export type FileChange =
  | { readonly type: "put"; readonly path: string; readonly revision: number; readonly file: FileInfo }
  | { readonly type: "delete"; readonly path: string; readonly revision: number; readonly file: null };

/** Options for `Files.verify`. */
export interface FileVerifyOptions extends CallOptions {
  /** Verifies only paths that start with this text. */
  readonly prefix?: string;
  /** Rewrites bad copies from the intact blocks of all storages. */
  readonly repair?: boolean;
  /** Called after each file, with the totals so far. */
  readonly onProgress?: (files: number, bytes: number) => void;
}

/** A bad copy of a file. */
export interface FileProblem {
  readonly path: string;
  /** The `name` of the storage. */
  readonly storage: string;
  readonly kind: "missing" | "damaged" | "unreadable";
  readonly repaired: boolean;
  /** Describes the problem and, if a repair failed, the reason. */
  readonly message: string;
}

/** The result of `Files.verify`. */
export interface FileVerifyReport {
  /** The number of files checked. */
  readonly files: number;
  /** The total size of the files checked, in bytes. */
  readonly bytes: number;
  readonly problems: readonly FileProblem[];
}

/** Options for `Files.gc`. */
export interface FileGcOptions extends CallOptions {
  /** How long contents are kept after they become unreferenced, in ms. Default 7 days. */
  readonly graceMs?: number;
  /** Reports what would be deleted, and changes nothing. */
  readonly dryRun?: boolean;
  /**
   * Also collects the contents that the original cluster wrote before this one was restored from it. Set it only if the
   * original cluster is permanently gone.
   */
  readonly inherited?: boolean;
}

/** The result of `Files.gc`. Each storage's copy counts separately. */
export interface FileGcReport {
  /** The number of content objects deleted. */
  readonly deleted: number;
  /** The number of bytes freed. */
  readonly bytes: number;
  /**
   * The number of unreferenced content objects kept: they are in their grace period, still being uploaded, or
   * inherited.
   */
  readonly kept: number;
}
