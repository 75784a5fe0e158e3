/** A child's ends of the pipes for messages. */
import { readPipe, writePipe } from "../../../shared/node/inherited-pipes.ts";
import { killOwnTree } from "../../../shared/node/process-tree.ts";
import { FrameReader, frameOf } from "../frames.ts";
import { PIPES, type ToChild, type ToParent } from "../protocol.ts";

export function listen(onMessage: (message: ToChild) => void, onEnd: () => void): void {
  const reader = new FrameReader<ToChild>();
  const socket = readPipe(PIPES.toChild);
  socket.on("data", (chunk: Buffer) => {
    for (const message of reader.read(chunk)) onMessage(message);
  });
  socket.on("error", onEnd).on("end", onEnd);
}

/**
 * Blocks while the pipe is full. A buffered write would need the event loop, which a CPU-bound handler does not run.
 * @throws if the message cannot be cloned
 */
export function send(message: ToParent): void {
  const frame = frameOf(message);
  try {
    writePipe(PIPES.toParent, frame);
  } catch {
    // The worker is gone.
    killOwnTree();
  }
}
