import type { Socket } from "node:net";
import type { TLSSocket } from "node:tls";
import type { CallPeer } from "../../shared/grpc/call.ts";
import { remoteIpOf } from "../../shared/node/bind.ts";

/** Identifies the client of an accepted socket. Call it only once per connection, because it parses the certificate. */
export function peerOf(socket: Socket | TLSSocket): CallPeer {
  const address = `${remoteIpOf(socket) ?? "unknown"}:${socket.remotePort ?? 0}`;
  const isEncrypted = "encrypted" in socket;
  if (!(isEncrypted && socket.authorized)) return { address, commonName: null, isEncrypted };
  // The certificate is null on a closed socket, and empty in a resumed session that had none.
  const names: string | string[] | undefined = socket.getPeerCertificate()?.subject?.CN;
  // If there are several common names, use the last one, as Go does.
  return { address, commonName: (Array.isArray(names) ? names.at(-1) : names) || null, isEncrypted };
}
