/**
 * Defers a watch "from now" while a stale member would give it earlier changes; see `../startup.ts`. The stream's later
 * requests wait behind it, because clients match responses to requests by their order.
 */
import { byteString } from "../../../shared/wire/byte-string.ts";
import type { WatchRequest } from "../../../shared/wire/gen/etcdserverpb/watch_pb.ts";
import type { Startup } from "../startup.ts";

export class DeferredWatches {
  readonly #startup: Startup;
  readonly #resume: (requests: readonly Uint8Array[]) => void;
  readonly #requests: Uint8Array[] = [];
  #unsubscribe: (() => void) | undefined;

  constructor(startup: Startup, resume: (requests: readonly Uint8Array[]) => void) {
    this.#startup = startup;
    this.#resume = resume;
  }

  get isWaiting(): boolean {
    return this.#requests.length > 0;
  }

  /** Returns true if the request has to wait. The caller then pauses the stream, which bounds the buffer. */
  defer(request: WatchRequest, bytes: Uint8Array): boolean {
    if (!this.isWaiting && (this.#startup.allows("changes") || !watchesFromNow(request))) return false;
    this.#requests.push(new Uint8Array(bytes));
    this.#unsubscribe ??= this.#startup.onProgress(() => {
      if (this.isWaiting && this.#startup.allows("changes")) this.#resume(this.#requests.splice(0));
    });
    return true;
  }

  close(): void {
    this.#unsubscribe?.();
  }
}

/** An empty range is refused, and clients use that refusal to identify a member without credentials. */
function watchesFromNow({ requestUnion }: WatchRequest): boolean {
  if (requestUnion.case !== "createRequest") return false;
  const { key, rangeEnd, startRevision } = requestUnion.value;
  const end = byteString(rangeEnd);
  return startRevision === 0n && (end === "" || end === "\0" || byteString(key) < end);
}
