/**
 * The interfaces for callers of `WatchHub`: the request, the sink that receives events, and the handle that controls a
 * watcher.
 */
import type { ByteString, WatchEvent } from "../../shared/wire/kv.ts";

export interface WatchRequest {
  readonly key: ByteString;
  /** The exclusive end of the range. "" means only `key`, and "\0" means all keys >= `key`. */
  readonly rangeEnd: ByteString;
  /** The first revision to deliver; 0 starts after the current revision. */
  readonly startRevision: number;
  /** If true, events include the key's previous version, unless it is compacted. */
  readonly prevKv: boolean;
  readonly noPut: boolean;
  readonly noDelete: boolean;
}

/** Receives a watcher's events. Its methods must not throw and must not call `publish` or `catchUp`. */
export interface WatchSink {
  /**
   * Receives the events of whole revisions, in order. After this call, all matching changes up to and including
   * `revision` have been delivered.
   * @param fanOut the number of watchers whose batch begins with the same change
   * @returns false to accept these events but pause the watcher until `watcher.resume()` is called
   */
  events(watcher: Watcher, events: readonly WatchEvent[], revision: number, fanOut: number): boolean;
  /** Called when the watcher has ended because the history that it needs was compacted. */
  compacted(watcher: Watcher, compactRevision: number): void;
}

export interface Watcher {
  readonly request: WatchRequest;
  /**
   * The first revision that has not been delivered. For a watcher that starts in the future, this is its start
   * revision.
   */
  readonly nextRevision: number;
  /** True if all changes up to the source's current revision have been delivered. */
  readonly synced: boolean;
  /** Resumes delivery after the sink's `events` returned false. */
  resume(): void;
  /** Cancels the watcher. The sink is not called again. */
  cancel(): void;
}
