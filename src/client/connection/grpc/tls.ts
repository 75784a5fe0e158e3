import { isIP } from "node:net";
import { type ConnectionOptions, connect, createSecureContext, type SecureContext, type TLSSocket } from "node:tls";
import { isError } from "../../../errors.ts";
import { checkedSocketPath } from "../../../shared/node/bind.ts";
import { Trust } from "../../../shared/node/trust.ts";
import { storeErrors } from "../errors.ts";
import type { Endpoint } from "./endpoint.ts";
import type { TlsOptions } from "./options.ts";

/** The TLS settings for connections to one endpoint. */
export interface Encryption {
  readonly context: SecureContext;
  readonly trust: Trust;
  /** The name that the server's certificate must have, or undefined to use the endpoint's host. */
  readonly serverName: string | undefined;
  readonly insecureSkipVerify: boolean;
}

/** @throws QuorateError INVALID_ARGUMENT if a certificate or key cannot be parsed */
export function encryptionOf({ ca, cert, key, serverName, insecureSkipVerify = false }: TlsOptions): Encryption {
  const pem = (text: string | Uint8Array | undefined): string | undefined =>
    typeof text === "object" ? new TextDecoder().decode(text) : text;
  try {
    // As in `node:tls`, an empty string is treated as not set.
    const trust = ca ? Trust.of(pem(ca) ?? "") : Trust.default();
    const context = createSecureContext({ ...trust.options, cert: pem(cert), key: pem(key), minVersion: "TLSv1.2" });
    return { context, trust, serverName, insecureSkipVerify };
  } catch (error) {
    const reason = isError(error) ? error.message : String(error);
    throw storeErrors.invalidArgument(`invalid tls options: ${reason}: pass ca, cert and key in PEM format`);
  }
}

/**
 * Connects with TLS to `ip` or to the endpoint's Unix socket. The socket emits `secureConnect` once the certificate is
 * verified against `serverName` or else the endpoint's host. `insecureSkipVerify` skips that check.
 */
export function connectEncrypted({ host, port, path }: Endpoint, ip: string, encryption: Encryption): TLSSocket {
  const { context, trust, serverName, insecureSkipVerify } = encryption;
  // SNI does not allow IP addresses, so an IP host is not used as the server name. Node then verifies the certificate
  // against the IP address.
  const name = serverName ?? (isIP(host) === 0 ? host : undefined);
  const verification: ConnectionOptions = insecureSkipVerify
    ? { rejectUnauthorized: false, checkServerIdentity: () => undefined }
    : {};
  const socket = connect({
    host: ip,
    ...(path === undefined ? { port } : { path: checkedSocketPath(path) }),
    secureContext: context,
    ALPNProtocols: ["h2"],
    ...(name === undefined ? {} : { servername: name }),
    ...verification,
  });
  trust.acceptAnyUsage(socket, "server");
  return socket;
}
