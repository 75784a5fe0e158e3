/**
 * Determines which certificates a TLS endpoint trusts. As in Go, every certificate of a CA file is a trust anchor,
 * self-signed or not, and `anyExtendedKeyUsage` allows every usage.
 *
 * Node has no public API for either rule on a server, so this module uses Node's internals. If they change,
 * certificates that depend on these rules are rejected, and no additional certificate is accepted.
 */
import { X509Certificate } from "node:crypto";
import tls, { type DetailedPeerCertificate, type SecureContextOptions, type Server, type TLSSocket } from "node:tls";
import { CLIENT_AUTH, hasPathFor, SERVER_AUTH } from "./certificate-path.ts";

const PEM_BLOCK = /-----BEGIN ((?:TRUSTED |X509 )?CERTIFICATE)-----([^-]*)/g;

type Presented = (socket: TLSSocket) => readonly X509Certificate[];

export class Trust {
  /** Options for `createSecureContext` and `tls.connect`. A server must also be passed to `applyTo`. */
  readonly options: Pick<SecureContextOptions, "allowPartialTrustChain"> & { ca?: string[] };
  #anchors: readonly X509Certificate[] | undefined;

  private constructor(options: Trust["options"]) {
    this.options = options;
  }

  /** Trusts exactly the certificates in this PEM text. If it has none, nothing is trusted. */
  static of(pem: string): Trust {
    // Reformat each block, because OpenSSL stops at the first block that it cannot read, such as one that starts in the
    // middle of a line.
    const ca = Array.from(pem.matchAll(PEM_BLOCK), ([, label = "", text = ""]) => {
      const lines = text.replace(/\s/g, "").replace(/.{1,64}/g, "$&\n");
      return `-----BEGIN ${label}-----\n${lines}-----END ${label}-----\n`;
    });
    return new Trust({ ca, allowPartialTrustChain: true });
  }

  /** Node's default CAs. */
  static default(): Trust {
    return new Trust({});
  }

  /** Trusts the operating system's CAs. */
  static system(): Trust {
    return new Trust({ ca: tls.getCACertificates("system") });
  }

  get anchors(): readonly X509Certificate[] {
    this.#anchors ??= (this.options.ca ?? tls.getCACertificates()).flatMap((pem) => {
      try {
        return new X509Certificate(pem);
      } catch {
        return [];
      }
    });
    return this.#anchors;
  }

  /**
   * Sets `allowPartialTrustChain` on a server. Call this after each change of the server's secure context, because Node
   * drops the option.
   */
  applyTo(server: Server): void {
    const { _sharedCreds: shared } = server as { _sharedCreds?: { context?: { setAllowPartialTrustChain?(): void } } };
    if (this.options.allowPartialTrustChain) shared?.context?.setAllowPartialTrustChain?.();
  }

  /**
   * Makes the socket accept certificates with `anyExtendedKeyUsage`. Call this before its handshake ends. Node still
   * checks the host name.
   * @param presented returns the remote side's certificates, leaf first
   */
  acceptAnyUsage(socket: TLSSocket, remote: "client" | "server", presented: Presented = linkedChain): void {
    socket.prependOnceListener("secure", () => {
      const { _handle: handle } = socket as { _handle?: { verifyError?(): { code?: string } | null } };
      if (handle?.verifyError?.()?.code !== "INVALID_PURPOSE") return;
      // OpenSSL reports only its last error, which may hide an unknown issuer. So the whole path is verified again.
      if (this.#allows(socket, remote === "client" ? CLIENT_AUTH : SERVER_AUTH, presented))
        handle.verifyError = () => null;
    });
  }

  #allows(socket: TLSSocket, usage: string, presented: Presented): boolean {
    try {
      return hasPathFor(usage, presented(socket), this.anchors);
    } catch {
      // If a certificate cannot be parsed, keep OpenSSL's rejection.
      return false;
    }
  }
}

/**
 * Returns the chain that Node links through `issuerCertificate`. It has only one issuer for each certificate, and can
 * miss certificates that were sent out of order. A client has no alternative, because `getPeerX509Certificate` would
 * remove the leaf before Node checks its host name.
 */
function linkedChain(socket: TLSSocket): X509Certificate[] {
  const chain = new Set<DetailedPeerCertificate>();
  // A self-signed certificate is its own issuer, so stop at the first certificate that repeats.
  for (
    let certificate = socket.getPeerCertificate(true);
    certificate?.raw && !chain.has(certificate);
    certificate = certificate.issuerCertificate
  ) {
    chain.add(certificate);
  }
  return Array.from(chain, ({ raw }) => new X509Certificate(raw));
}
