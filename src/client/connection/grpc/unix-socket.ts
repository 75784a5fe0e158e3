import { Socket } from "node:net";

type Callback = (error?: NodeJS.ErrnoException | null) => void;

/**
 * The socket class, which is defined on first use. A subclass at the top level would make importing the package load
 * node:net.
 */
let UnixSocket: (new () => Socket) | undefined;

/**
 * Connects a socket that reads to the end even if the server has closed the connection before a write.
 *
 * Node destroys a socket on EPIPE and discards its unread data. That data includes the server's last responses, and the
 * GOAWAY frame that says which requests are safe to repeat.
 */
export function connectUnix(path: string): Socket {
  UnixSocket ??= class extends Socket {
    override _write(chunk: unknown, encoding: BufferEncoding, callback: Callback): void {
      super._write(chunk, encoding, ignoringClosedPeer(callback));
    }

    override _writev(chunks: { chunk: unknown; encoding: BufferEncoding }[], callback: Callback): void {
      super._writev?.(chunks, ignoringClosedPeer(callback));
    }
  };
  return new UnixSocket().connect({ path });
}

function ignoringClosedPeer(callback: Callback): Callback {
  // Windows can report a closed pipe as EOF.
  return (error) => callback(["EPIPE", "ECONNRESET", "EOF"].includes(error?.code ?? "") ? null : error);
}
