/** Opens sockets to a server, with or without TLS, and explains why they fail. */
import { connect, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import { type Encryption, expectServer } from "../../client/connection/grpc/tls.ts";
import { sharedLookup } from "../../shared/node/host-addresses.ts";

export interface Server {
  readonly host: string;
  readonly port: number;
  readonly address: string;
}

/** TLS failures that retrying does not fix, each with its remedy. */
const TLS_REMEDIES: readonly (readonly [RegExp, string])[] = [
  [/WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/, "this port does not use TLS"],
  [/ALERT_(BAD_CERT|CERT|UNKNOWN_CA|UNSUPPORTED_CERT|HANDSHAKE_FAILURE)/, "check tls.cert and tls.key"],
  [/CERT|^UNABLE_TO_/, "check tls.ca and tls.serverName"],
];
const PROBE_TIMEOUT_MS = 2_000;

/** Opens a socket that does not keep the process alive. */
export function openSocket({ host, port }: Server, encryption: Encryption | null): Socket {
  if (encryption === null) return connect({ host, port, noDelay: true, lookup: sharedLookup }).unref();
  const socket = connectTls({
    host,
    port,
    lookup: sharedLookup,
    secureContext: encryption.context,
    rejectUnauthorized: !encryption.insecureSkipVerify,
    ...expectServer(encryption.serverName ?? host),
  });
  encryption.trust.acceptAnyUsage(socket, "server");
  return socket.setNoDelay().unref();
}

/** Returns the remedy for a socket error that shows wrong TLS settings. */
export function tlsRemedy(error: unknown): string | undefined {
  const code = String((error as NodeJS.ErrnoException | undefined)?.code);
  return TLS_REMEDIES.find(([symptom]) => symptom.test(code))?.[1];
}

/**
 * Tests whether the port expects TLS although the client uses none, or the reverse, and returns the remedy if so. In
 * both cases ZooKeeper just closes the connection, as it does during a leader election.
 */
export async function schemeRemedy(server: Server, isEncrypted: boolean): Promise<string | undefined> {
  const [plaintext, tls] = await Promise.all([acceptsPlaintext(server), acceptsTls(server)]);
  if (isEncrypted && plaintext && !tls) {
    return "does not use TLS on this port: use its secureClientPort, or zookeeper:// without TLS settings";
  }
  return !isEncrypted && tls && !plaintext ? "requires TLS on this port: use zookeepers://" : undefined;
}

function acceptsPlaintext({ host, port }: Server): Promise<boolean> {
  const socket = connect({ host, port });
  // A server responds to this command with text, also if it has no quorum or has disabled the command. A TLS port
  // waits for a fifth byte before it closes the connection.
  socket.write("srvr\n");
  return probe(socket, (settle) => {
    socket.once("data", (bytes: Buffer) => settle(/^(zookeeper|this zookeeper|srvr)/i.test(bytes.toString())));
  });
}

function acceptsTls({ host, port }: Server): Promise<boolean> {
  const socket = connectTls({ host, port });
  return probe(socket, (settle) => {
    socket.once("secureConnect", () => settle(true));
    // Only a TLS server can present an untrusted certificate or ask for the client's.
    socket.once("error", (error: NodeJS.ErrnoException) => settle(/CERT|^UNABLE_TO_|ALERT/.test(error.code ?? "")));
  });
}

function probe(socket: Socket, listen: (settle: (result: boolean) => void) => void): Promise<boolean> {
  return new Promise<boolean>((resolve) => {
    const fail = (): void => resolve(false);
    listen(resolve);
    socket.unref().setTimeout(PROBE_TIMEOUT_MS, fail).on("error", fail).on("close", fail);
  }).finally(() => socket.destroy());
}
