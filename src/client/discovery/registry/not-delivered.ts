import { hostOf } from "./instance.ts";

/** System error codes that mean no connection was established, so the request was never sent. */
const NOT_CONNECTED = new Set(["ECONNREFUSED", "EHOSTUNREACH", "ENETUNREACH", "EHOSTDOWN", "ENOTFOUND", "EAI_AGAIN"]);
/** The code of a connect timeout in undici, which implements `fetch`. */
const CONNECT_TIMEOUT = "UND_ERR_CONNECT_TIMEOUT";

/** The diagnostic fields of errors from Node and from libraries built on it. */
interface SystemError {
  readonly code?: unknown;
  readonly syscall?: unknown;
  readonly message?: unknown;
  readonly address?: unknown;
  readonly port?: unknown;
  readonly hostname?: unknown;
  readonly cause?: unknown;
  readonly errors?: readonly unknown[];
}

interface Endpoint {
  readonly address: string;
  readonly port: number;
}

/**
 * Returns true if the error proves that a call did not reach the instance, because no connection was established. Such
 * a call can be retried even if it is not idempotent. After any other error, the outcome is unknown.
 * @param target if given, the error must also name this endpoint
 */
export function wasNotDelivered(error: unknown, target?: Endpoint): boolean {
  let current = error;
  // Follow the chain of causes. The depth limit guards against cycles.
  for (let depth = 0; depth < 8 && typeof current === "object" && current !== null; depth++) {
    const { code, syscall, cause, errors } = current as SystemError;
    // An `AggregateError` from trying several addresses of one host: every attempt must have failed to connect.
    if (Array.isArray(errors) && errors.length > 0) return errors.every((each) => wasNotDelivered(each, target));
    // An established connection can fail with `EHOSTUNREACH` too.
    if (syscall === "read" || syscall === "write") return false;
    const isConnecting = syscall === "connect" || syscall === "getaddrinfo" || code === CONNECT_TIMEOUT;
    if (isConnecting || (typeof code === "string" && NOT_CONNECTED.has(code)))
      return target === undefined || names(current, target);
    current = cause;
  }
  return false;
}

function names(error: SystemError, target: Endpoint): boolean {
  const [address, port] = [hostOf(target), target.port];
  if (error.port === undefined)
    return error.hostname === address || String(error.message).includes(` ${address}:${port},`);
  // The error has the resolved address, which cannot be compared with a host name.
  return error.port === port && (error.address === address || !/^[\d.]+$|:/.test(address));
}
