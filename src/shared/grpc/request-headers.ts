/**
 * The gRPC interpretation of a request's headers ("Requests" in gRPC over HTTP/2). Requests with the same header block
 * share one instance.
 */
import { GrpcStatus } from "../../errors.ts";
import { MAX_TIMER_MS } from "../arguments/times.ts";
import type { Method } from "./call.ts";
import { isGrpc } from "./content-type.ts";
import type { Field } from "./hpack/field.ts";
import { type RequestHead, readRequestHead } from "./http2/request-headers.ts";
import type { Trailers } from "./http2/stream.ts";
import { errorTrailers, httpErrorTrailers } from "./trailers.ts";

export interface CallHead extends RequestHead {
  /** The method that serves the call, or null if the request is rejected. */
  readonly target: Method | null;
  /**
   * The error response for a rejected request. Null if the request is accepted, or is malformed and gets a stream error
   * instead.
   */
  readonly refusal: Trailers | null;
  /** The client's timeout. Infinity if the client sent none, or if it exceeds the maximum timer delay. */
  readonly timeoutMs: number;
  /** The value of `grpc-encoding`: the algorithm used for compressed messages. */
  readonly encoding: string;
  /**
   * True for a well-formed request with a non-gRPC content type. `refusal` then applies only if the server has no HTTP
   * handler.
   */
  readonly isPlainHttp: boolean;
}

const TOO_MANY_FIELDS: RequestHead = { fields: [], method: "", path: "", contentLength: -1, malformed: null };

/**
 * Validates a request's headers and looks up its method.
 * @param fields null if the header list exceeds `maxListBytes`
 */
export function readCallHead(
  fields: readonly Field[] | null,
  maxListBytes: number,
  methods: ReadonlyMap<string, Method>,
): CallHead {
  const refused = (head: RequestHead, trailers: Trailers | null, isPlainHttp = false): CallHead => ({
    ...head,
    target: null,
    refusal: trailers,
    timeoutMs: Number.POSITIVE_INFINITY,
    encoding: "identity",
    isPlainHttp,
  });
  if (fields === null) {
    const text = `the request has more than ${maxListBytes} bytes of metadata`;
    return refused(TOO_MANY_FIELDS, httpErrorTrailers(431, GrpcStatus.resourceExhausted, text));
  }
  const head = readRequestHead(fields);
  const { method, path } = head;
  if (head.malformed !== null) return refused(head, null);
  const contentType = fieldValue(fields, "content-type");
  const isPlainHttp = !isGrpc(contentType);
  if (method !== "POST") {
    const text = `gRPC requires POST, got ${method}`;
    return refused(head, httpErrorTrailers(405, GrpcStatus.internal, text, [["allow", "POST"]]), isPlainHttp);
  }
  if (isPlainHttp) {
    const text = `gRPC requires the content-type application/grpc, got "${contentType ?? ""}"`;
    return refused(head, httpErrorTrailers(415, GrpcStatus.invalidArgument, text), true);
  }
  const timeout = fieldValue(fields, "grpc-timeout");
  const timeoutMs = timeout === null ? Number.POSITIVE_INFINITY : parseTimeoutMs(timeout);
  if (timeoutMs === null) {
    const text = `malformed grpc-timeout "${timeout}": write up to eight digits and one of H, M, S, m, u, n`;
    return refused(head, errorTrailers(GrpcStatus.internal, text));
  }
  const target = methods.get(path);
  if (target === undefined) return refused(head, unknownMethodError(path, methods));
  const encoding = fieldValue(fields, "grpc-encoding") ?? "identity";
  // Copy the fields individually, because spreading `head` is slow. This can run for every request that has a deadline,
  // because a different `grpc-timeout` makes a different header block.
  const { contentLength } = head;
  return {
    fields,
    method,
    path,
    contentLength,
    malformed: null,
    target,
    refusal: null,
    timeoutMs,
    encoding,
    isPlainHttp,
  };
}

/** Returns the first value of a header field, or null if it is absent. */
export function fieldValue(fields: readonly Field[], name: string): string | null {
  for (const field of fields) if (field.name === name) return field.value;
  return null;
}

const MS_PER_UNIT: Readonly<Record<string, number>> = { H: 3_600_000, M: 60_000, S: 1_000, m: 1, u: 1e-3, n: 1e-6 };

/** Converts a `grpc-timeout` value to milliseconds. Returns null if it is malformed. */
function parseTimeoutMs(timeout: string): number | null {
  if (!/^\d{1,8}[HMSmun]$/.test(timeout)) return null;
  const ms = Number.parseInt(timeout, 10) * (MS_PER_UNIT[timeout.charAt(timeout.length - 1)] ?? 0);
  return ms > MAX_TIMER_MS ? Number.POSITIVE_INFINITY : ms;
}

/** Returns the UNIMPLEMENTED error for an unknown path, with the same text as etcd's server. */
function unknownMethodError(path: string, methods: ReadonlyMap<string, Method>): Trailers {
  const [, service, name] = /^\/(.*)\/([^/]*)$/.exec(path) ?? [];
  if (service === undefined || name === undefined) {
    return errorTrailers(GrpcStatus.unimplemented, `malformed method name: ${JSON.stringify(path)}`);
  }
  const prefix = `/${service}/`;
  const isKnown = [...methods.keys()].some((known) => known.startsWith(prefix));
  const text = isKnown ? `unknown method ${name} for service ${service}` : `unknown service ${service}`;
  return errorTrailers(GrpcStatus.unimplemented, text);
}
