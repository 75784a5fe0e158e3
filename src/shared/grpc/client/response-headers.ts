/** A parsed header block of a response: headers, trailers or trailers-only (gRPC over HTTP/2, "Responses"). */
import { GrpcStatus } from "../../../errors.ts";
import { isGrpc } from "../content-type.ts";
import { Field } from "../hpack/field.ts";
import { CONNECTION_FIELDS } from "../http2/request-headers.ts";
import { percentDecode } from "../status-message.ts";
import { NOT_APPLIED_TRAILER } from "../trailers.ts";

export interface ResponseHead {
  /** The value of `:status`, or null in trailers. */
  readonly httpStatus: number | null;
  /** The value of `content-type`, or an empty string if it is absent. */
  readonly contentType: string;
  readonly isGrpc: boolean;
  /** The value of `grpc-encoding`: the algorithm used for compressed messages. */
  readonly encoding: string;
  /** The value of `grpc-status`, or null if it is absent. A non-numeric value counts as UNKNOWN. */
  readonly grpcStatus: number | null;
  /** The percent-decoded value of `grpc-message`. */
  readonly grpcMessage: string;
  /** True if the server guarantees that it did not apply the failed request. */
  readonly notApplied: boolean;
  /** The reason why the block is malformed (RFC 9113 §8.2, §8.3), or null if it is valid. */
  readonly malformed: string | null;
}

/**
 * Parses and validates a header block of a response.
 * @param fields null if the header list exceeds `maxListBytes`
 */
export function readResponseHead(fields: readonly Field[] | null, maxListBytes: number): ResponseHead {
  const values = new Map<string, string>();
  const malformed = fields === null ? `more than ${maxListBytes} bytes of header fields` : findHeaderError(fields);
  for (const { name, value } of fields ?? []) if (!values.has(name)) values.set(name, value);
  const contentType = values.get("content-type") ?? "";
  const httpStatus = values.get(":status");
  const grpcStatus = values.get("grpc-status");
  return {
    httpStatus: httpStatus === undefined ? null : Number(httpStatus),
    contentType,
    isGrpc: isGrpc(contentType),
    encoding: values.get("grpc-encoding") ?? "identity",
    grpcStatus: grpcStatus === undefined ? null : parseGrpcStatus(grpcStatus),
    grpcMessage: percentDecode(values.get("grpc-message") ?? ""),
    notApplied: values.has(NOT_APPLIED_TRAILER),
    malformed,
  };
}

function findHeaderError(fields: readonly Field[]): string | null {
  let hasStatus = false;
  let hasRegularField = false;
  for (const { name, value, validationError } of fields) {
    if (validationError !== null && !isPaddedStatusMessage(name, value)) return validationError;
    if (name.charCodeAt(0) !== COLON) {
      if (CONNECTION_FIELDS.has(name)) return `${name} is not allowed in HTTP/2`;
      hasRegularField = true;
    } else {
      if (name !== ":status") return `${name} is not a valid response header`;
      if (hasRegularField) return ":status follows a regular header";
      if (hasStatus) return "duplicate :status header";
      if (!/^[1-9]\d\d$/.test(value)) return `invalid :status "${value}"`;
      hasStatus = true;
    }
  }
  return null;
}

/**
 * Returns true for a `grpc-message` that is valid apart from leading or trailing whitespace. HTTP/2 forbids such
 * whitespace (RFC 9113 §8.2.1), but gRPC allows it and servers send it.
 */
function isPaddedStatusMessage(name: string, value: string): boolean {
  return name === "grpc-message" && new Field(name, `"${value}"`).validationError === null;
}

function parseGrpcStatus(text: string): number {
  return /^\d{1,9}$/.test(text) ? Number(text) : GrpcStatus.unknown;
}

/** Returns the gRPC status for a response without `grpc-status`, which typically comes from a proxy. */
export function statusOfHttp(httpStatus: number): GrpcStatus {
  return STATUS_OF_HTTP[httpStatus] ?? GrpcStatus.unknown;
}

const STATUS_OF_HTTP: Readonly<Record<number, GrpcStatus>> = {
  400: GrpcStatus.internal,
  401: GrpcStatus.unauthenticated,
  403: GrpcStatus.permissionDenied,
  404: GrpcStatus.unimplemented,
  429: GrpcStatus.unavailable,
  502: GrpcStatus.unavailable,
  503: GrpcStatus.unavailable,
  504: GrpcStatus.unavailable,
};

const COLON = 0x3a;
