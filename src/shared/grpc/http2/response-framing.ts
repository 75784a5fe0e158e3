import { BlockWriter } from "./block-writer.ts";
import { ErrorCode, Flag, FRAME_HEADER_BYTES, FrameType, putFrameHeader, putUint32 } from "./frames.ts";
import type { Framing } from "./sender.ts";
import type { Slab } from "./slab.ts";
import type { Stream } from "./stream.ts";

/** What stands around the messages of an answer: a header block in front, trailers behind, or both in one. */
export class ResponseFraming implements Framing<Stream> {
  readonly blocks: BlockWriter = new BlockWriter();
  readonly #head: Uint8Array;
  readonly #onSent: (stream: Stream) => void;

  /** @param head the header block that each answer with messages begins with */
  constructor(head: Uint8Array, onSent: (stream: Stream) => void) {
    this.#head = head;
    this.#onSent = onSent;
  }

  begin(stream: Stream, slab: Slab): boolean {
    const { trailers } = stream;
    const isTrailersOnly = stream.message === null && trailers !== null && trailers.trailersOnly !== null;
    if (isTrailersOnly) return this.#finish(stream, slab, trailers.trailersOnly);
    this.blocks.write(slab, stream.id, stream.responseHead ?? this.#head, Flag.none);
    return false;
  }

  end(stream: Stream, slab: Slab): boolean {
    return stream.trailers !== null && this.#finish(stream, slab, stream.trailers.block);
  }

  sent(stream: Stream): void {
    this.#onSent(stream);
  }

  drained(stream: Stream): void {
    if (stream.trailers === null) stream.consumer?.drained();
  }

  /** A client that has not said all is told that nobody listens any more (RFC 9113 §8.1). */
  #finish(stream: Stream, slab: Slab, block: Uint8Array | null): true {
    if (block === null) {
      putFrameHeader(slab.bytes, slab.at, 0, FrameType.data, Flag.endStream, stream.id);
      slab.at += FRAME_HEADER_BYTES;
    } else {
      this.blocks.write(slab, stream.id, block, Flag.endStream);
    }
    if (!stream.remoteEnded) {
      putFrameHeader(slab.bytes, slab.at, 4, FrameType.resetStream, Flag.none, stream.id);
      putUint32(slab.bytes, slab.at + FRAME_HEADER_BYTES, ErrorCode.noError);
      slab.at += FRAME_HEADER_BYTES + 4;
    }
    return true;
  }
}
