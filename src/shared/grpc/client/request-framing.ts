import { BlockWriter } from "../http2/block-writer.ts";
import { Flag } from "../http2/frames.ts";
import type { Framing } from "../http2/sender.ts";
import type { Slab } from "../http2/slab.ts";
import type { ClientStream } from "./client-stream.ts";

/** Frames the messages of a request: a header block precedes them, and there are no trailers. */
export class RequestFraming implements Framing<ClientStream> {
  readonly blocks: BlockWriter = new BlockWriter();

  begin(stream: ClientStream, slab: Slab): boolean {
    this.blocks.write(slab, stream.id, stream.block, Flag.none);
    return false;
  }

  /**
   * Returns true if the request has a single message, whose last DATA frame has ended the stream. The client never
   * half-closes a streaming request.
   */
  end({ lastFrameFlags }: ClientStream): boolean {
    return lastFrameFlags !== Flag.none;
  }

  sent(stream: ClientStream): void {
    stream.localEnded = true;
  }

  drained(): void {
    // The client has no send backpressure: its callers bound how much is queued.
  }
}
