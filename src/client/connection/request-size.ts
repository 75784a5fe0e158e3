/**
 * Builds a uniform error message for oversize requests. Servers report them in several ways, none of which names the
 * limit.
 */
import { GrpcStatus } from "../../errors.ts";
import { formatByteSize } from "../../shared/wire/byte-size.ts";
import type { Method } from "../../shared/wire/methods.ts";
import { CallFailure } from "./channel.ts";

/** Default of `--max-request-bytes` in Quorate and etcd. Clients cannot query the configured value. */
const DEFAULT_SERVER_LIMIT = 1.5 * 1024 * 1024;

/** Other limits that a server reports with the same error, by method. */
const OTHER_LIMITS: Readonly<Record<string, string>> = {
  "/etcdserverpb.KV/Txn": " (a transaction may also read at most ten million keys)",
  "/etcdserverpb.Auth/UserAdd": " (a username may also be at most 1024 bytes)",
};

/**
 * Creates the error for a request that exceeds the client's own limit. `size` is undefined if it is known only to
 * exceed `clientLimit`.
 */
export function requestOverClientLimit(size: number | undefined, clientLimit: number): CallFailure {
  const actual = size === undefined ? `more than ${formatByteSize(clientLimit)}` : formatByteSize(size);
  const note = ` (the client also has a limit: maxRequestBytes, ${clientLimit})`;
  return new CallFailure("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, messageOf(actual, note), {
    mayHaveArrived: false,
  });
}

/** Rewrites a server's `REQUEST_TOO_LARGE`, which becomes the `cause`. Returns any other error unchanged. */
export function explainOversize<Request>(error: unknown, method: Method<Request, unknown>, request: Request): unknown {
  if (!(error instanceof CallFailure) || error.code !== "REQUEST_TOO_LARGE" || !error.mayHaveArrived) return error;
  const size = method.encode(request).length;
  const note = size > DEFAULT_SERVER_LIMIT ? "" : (OTHER_LIMITS[method.path] ?? "");
  return new CallFailure(error.code, error.status, messageOf(formatByteSize(size), note), {
    cause: error,
    mayHaveArrived: true,
  });
}

function messageOf(size: string, note: string): string {
  return (
    `request is too large: ${size}; the server's limit is ${formatByteSize(DEFAULT_SERVER_LIMIT)} by default${note}; ` +
    "split the data, store it externally and write a reference, or raise --max-request-bytes (maxRequestBytes in start())"
  );
}
