/**
 * The header blocks that start and end a response (gRPC over HTTP/2, "Responses"). Constant blocks are encoded once.
 */
import { GrpcStatus, type QuorateError } from "../../errors.ts";
import { CONTENT_TYPE } from "./content-type.ts";
import { encodeBlock } from "./hpack/encoder.ts";
import type { Trailers } from "./http2/stream.ts";
import { percentEncode } from "./status-message.ts";

type Fields = readonly (readonly [name: string, value: string])[];

/** The headers of every response that has messages. */
export const RESPONSE_HEADERS: Uint8Array = encodeBlock([[":status", "200"], CONTENT_TYPE]);

export const OK: Trailers = { block: encodeBlock([["grpc-status", String(GrpcStatus.ok)]]), trailersOnly: null };

/**
 * Returns the trailers of an error response.
 * @param extraFields additional trailer fields
 */
export function errorTrailers(status: GrpcStatus, message: string, extraFields: Fields = []): Trailers {
  return encodeTrailers(200, status, message, extraFields);
}

/** Marks a NOSPACE response whose write was not applied. etcd sends the same status and text for writes that it did apply. */
export const NOT_APPLIED_TRAILER = "quorate-not-applied";

/** Caches the last encoded error, because an overloaded member sends the same error to most requests. */
let lastError: (Pick<QuorateError, "code" | "status" | "message"> & { readonly trailers: Trailers }) | null = null;

/** Returns the trailers for an error reported by a service. */
export function serviceErrorTrailers({ code, status, message }: QuorateError): Trailers {
  if (lastError === null || lastError.code !== code || lastError.status !== status || lastError.message !== message) {
    const trailers = errorTrailers(status, message, code === "NO_SPACE" ? [[NOT_APPLIED_TRAILER, "true"]] : []);
    lastError = { code, status, message, trailers };
  }
  return lastError.trailers;
}

/**
 * Returns the response to a request that is not a valid gRPC call. It has both an HTTP and a gRPC status, so either
 * kind of client can read it.
 */
export function httpErrorTrailers(
  httpStatus: number,
  status: GrpcStatus,
  message: string,
  extraFields: Fields = [],
): Trailers {
  return encodeTrailers(httpStatus, status, message, extraFields);
}

function encodeTrailers(httpStatus: number, status: GrpcStatus, message: string, extraFields: Fields): Trailers {
  const trailers: Fields = [["grpc-status", String(status)], ["grpc-message", percentEncode(message)], ...extraFields];
  return {
    block: encodeBlock(trailers),
    trailersOnly: encodeBlock([[":status", String(httpStatus)], CONTENT_TYPE, ...trailers]),
  };
}
