import { checkOptions, nested, pick, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { timerDuration } from "../../../shared/arguments/times.ts";
import { storeErrors } from "../errors.ts";
import { orFunction } from "../secret.ts";

/**
 * TLS options. Certificates and keys are the contents of PEM files, not paths. To rotate one, pass a synchronous
 * function, which is called for each new connection.
 */
export interface TlsOptions {
  /** Trusted CA certificates. Default: the CAs that Node trusts. */
  readonly ca?: string | Uint8Array | (() => string | Uint8Array);
  /** The client certificate for mTLS. Set `cert` and `key` together. */
  readonly cert?: string | Uint8Array | (() => string | Uint8Array);
  readonly key?: string | Uint8Array | (() => string | Uint8Array);
  /** The name to verify in the server's certificate. Default: the endpoint's host. */
  readonly serverName?: string;
  /** Skips certificate verification, which allows man-in-the-middle attacks. For tests and debugging. Default false. */
  readonly insecureSkipVerify?: boolean;
}

const pem = orFunction(is.secret(is.textOrBytes, "PEM text as a string or a Uint8Array"));

const TLS: Spec<TlsOptions> = { ca: pem, cert: pem, key: pem, serverName: is.text, insecureSkipVerify: is.boolean };

/** TLS, keepalive and message size options for gRPC connections. */
export interface GrpcOptions {
  /** Enables TLS for `host:port` and `https://` endpoints. If omitted, only `https://` uses TLS, with Node's CAs. */
  readonly tls?: TlsOptions;
  /**
   * Pings a connection that has calls in flight and has received nothing for this many ms. Default 10,000. etcd closes
   * connections that ping more often than every 5 s.
   */
  readonly keepaliveTimeMs?: number;
  /** Closes the connection if a ping gets no response within this many ms. Default 5000. */
  readonly keepaliveTimeoutMs?: number;
  /** Maximum response size. Default 64 MiB. */
  readonly maxResponseBytes?: number;
  /** Maximum request size. Default 16 MiB. The server has its own limit, 1.5 MiB by default. */
  readonly maxRequestBytes?: number;
}

export const GRPC: Spec<GrpcOptions> = {
  // JavaScript callers may pass `true`, which is equivalent to `{}`.
  tls: (value, call, name) => (value === true ? value : nested(TLS)(value, call, name)),
  keepaliveTimeMs: timerDuration,
  keepaliveTimeoutMs: timerDuration,
  maxResponseBytes: is.number(1, 2 ** 31 - 1),
  maxRequestBytes: is.number(1, 2 ** 31 - 1),
};

/** Validated `GrpcOptions` with defaults applied. */
export type GrpcSettings = Required<Omit<GrpcOptions, "tls">> & { readonly tls: TlsOptions | null };

/**
 * Validates the options and applies defaults.
 * @throws QuorateError INVALID_ARGUMENT for an invalid option
 */
export function grpcSettings(options: GrpcOptions): GrpcSettings {
  const {
    tls = null,
    keepaliveTimeMs = 10_000,
    keepaliveTimeoutMs = 5_000,
    maxResponseBytes = 64 << 20,
    maxRequestBytes = 16 << 20,
  } = checkOptions("connect", pick(options, GRPC), GRPC);
  if (tls !== null && (tls.cert === undefined) !== (tls.key === undefined)) {
    throw storeErrors.invalidArgument("tls has only one of cert and key: set both or neither");
  }
  return { tls, keepaliveTimeMs, keepaliveTimeoutMs, maxResponseBytes, maxRequestBytes };
}
