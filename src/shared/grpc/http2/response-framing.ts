import { BlockWriter } from "./block-writer.ts";
import { ErrorCode, Flag, FRAME_HEADER_BYTES, FrameType, putFrameHeader, putUint32 } from "./frames.ts";
import type { Framing } from "./sender.ts";
import type { Slab } from "./slab.ts";
import type { Stream } from "./stream.ts";

/**
 * Writes the frames around a response's messages: the headers before them and the trailers after them, or a single
 * Trailers-Only block.
 */
export class ResponseFraming implements Framing<Stream> {
  readonly blocks: BlockWriter = new BlockWriter();
  readonly #head: Uint8Array;
  readonly #onSent: (stream: Stream) => void;

  /** @param head the default header block of a response that has messages */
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

  /**
   * Ends the response. If the request is still incomplete, also sends RST_STREAM with NO_ERROR so that the client stops
   * sending (RFC 9113 §8.1).
   */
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
