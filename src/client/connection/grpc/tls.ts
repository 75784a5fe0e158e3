import { isIP } from "node:net";
import {
  type ConnectionOptions,
  checkServerIdentity,
  connect,
  createSecureContext,
  type SecureContext,
  type TLSSocket,
} from "node:tls";
import { isError } from "../../../errors.ts";
import { warnOnce } from "../../../shared/arguments/warning.ts";
import { checkedSocketPath } from "../../../shared/node/bind.ts";
import { checkComplete, checkKeyType, lineEndingHint } from "../../../shared/node/pem-checks.ts";
import { Trust } from "../../../shared/node/trust.ts";
import { storeErrors } from "../errors.ts";
import { kindOf } from "../secret.ts";
import type { Endpoint } from "./endpoint.ts";
import type { TlsOptions } from "./options.ts";

/** The TLS settings for connections to one endpoint. */
export interface Encryption {
  /** Read it for each new connection, because that calls the functions in `TlsOptions`. It never throws. */
  readonly context: SecureContext;
  /** The CAs of the `context` that was read last. */
  readonly trust: Trust;
  /** The name that the server's certificate must have, or undefined to use the endpoint's host. */
  readonly serverName: string | undefined;
  readonly insecureSkipVerify: boolean;
}

type Pems = readonly (string | undefined)[];

/** @throws QuorateError INVALID_ARGUMENT if a certificate or key cannot be read or parsed */
export function encryptionOf(options: TlsOptions): Encryption {
  const { serverName, insecureSkipVerify = false } = options;
  const sources = (["ca", "cert", "key"] as const).map((name) => pemSource(name, options[name]));
  let pems: Pems = sources.map((read) => read());
  let parsed = parse(pems);
  let renewals = 0;
  return {
    serverName,
    insecureSkipVerify,
    get trust() {
      return parsed.trust;
    },
    get context() {
      try {
        const current = sources.map((read) => read());
        if (current.some((pem, at) => pem !== pems[at])) {
          const renewed = parse(current);
          if (current[0] !== pems[0]) checkComplete("tls.ca", current[0] ?? "");
          checkKeyType(current[1], current[2]);
          [parsed, pems, renewals] = [renewed, current, renewals + 1];
        }
      } catch (error) {
        // A certificate and its key are rarely replaced at the same instant.
        const message = `new connections use the previous TLS certificates: ${(error as Error).message}`;
        warnOnce(message, "QUORATE_TLS_RELOAD", `${renewals} ${message}`);
      }
      return parsed.context;
    },
  };
}

function pemSource(name: string, option: TlsOptions["ca"]): () => string | undefined {
  if (typeof option !== "function") {
    const text = typeof option === "object" ? new TextDecoder().decode(option) : option;
    return () => text;
  }
  const invalid = (problem: string): Error => storeErrors.invalidArgument(`the tls.${name} function ${problem}`);
  return () => {
    let value: unknown;
    try {
      value = option();
    } catch (error) {
      throw invalid(`threw ${kindOf(error)}: log the error in the function to see its message`);
    }
    const text = ArrayBuffer.isView(value) ? new TextDecoder().decode(value as Uint8Array) : value;
    // A file is empty while it is rewritten, and an empty `ca` would trust every public CA.
    if (typeof text === "string" && text !== "") return text;
    // The rejection of an async function must not end the process.
    Promise.resolve(value).catch(() => undefined);
    throw invalid("returned no PEM text: return a non-empty string or Uint8Array, not a promise");
  };
}

function parse([ca, cert, key]: Pems): Pick<Encryption, "context" | "trust"> {
  try {
    // As in `node:tls`, an empty string is treated as not set.
    const trust = ca ? Trust.of(ca) : Trust.default();
    return { context: createSecureContext({ ...trust.options, cert, key, minVersion: "TLSv1.2" }), trust };
  } catch (error) {
    const reason = isError(error) ? error.message : String(error);
    const hints = lineEndingHint("tls.cert", cert) + lineEndingHint("tls.key", key);
    throw storeErrors.invalidArgument(`invalid tls options: ${reason}${hints}: pass ca, cert and key in PEM format`);
  }
}

/**
 * Returns the options of `tls.connect` that verify the server's certificate against `name`. SNI does not allow an IP
 * address, and Node refuses one as `servername`.
 */
export function expectServer(name: string | undefined): Pick<ConnectionOptions, "servername" | "checkServerIdentity"> {
  if (!name) return {};
  if (isIP(name) === 0) return { servername: name };
  return { checkServerIdentity: (_host, certificate) => checkServerIdentity(name, certificate) };
}

/**
 * Connects with TLS to `ip` or to the endpoint's Unix socket. The socket emits `secureConnect` once the certificate is
 * verified against `serverName` or else the endpoint's host. `insecureSkipVerify` skips that check.
 */
export function connectEncrypted({ host, port, path }: Endpoint, ip: string, encryption: Encryption): TLSSocket {
  const { context, trust, serverName, insecureSkipVerify } = encryption;
  // Without a name, Node verifies the certificate against `ip`.
  const name = serverName ?? (isIP(host) === 0 ? host : undefined);
  const verification: ConnectionOptions = insecureSkipVerify
    ? { rejectUnauthorized: false, checkServerIdentity: () => undefined }
    : {};
  const socket = connect({
    host: ip,
    ...(path === undefined ? { port } : { path: checkedSocketPath(path) }),
    secureContext: context,
    ALPNProtocols: ["h2"],
    ...expectServer(name),
    ...verification,
  });
  trust.acceptAnyUsage(socket, "server");
  return socket;
}
