/** How answers begin and end (gRPC over HTTP/2, "Responses"): header blocks, written once where they are always the same. */
import { GrpcStatus, type QuorateError } from "../../errors.ts";
import { CONTENT_TYPE } from "./content-type.ts";
import { encodeBlock } from "./hpack/encoder.ts";
import type { Trailers } from "./http2/stream.ts";
import { percentEncode } from "./status-message.ts";

type Fields = readonly (readonly [name: string, value: string])[];

/** What every answer with messages begins with. */
export const RESPONSE_HEADERS: Uint8Array = encodeBlock([[":status", "200"], CONTENT_TYPE]);

export const OK: Trailers = { block: encodeBlock([["grpc-status", String(GrpcStatus.ok)]]), trailersOnly: null };

/** An answer that ends with an error. @param more further trailers */
export function errorTrailers(status: GrpcStatus, message: string, extraFields: Fields = []): Trailers {
  return encodeTrailers(200, status, message, extraFields);
}

/** Marks a NOSPACE response whose write was not applied. etcd sends the same status and text for writes that it did apply. */
export const NOT_APPLIED_TRAILER = "quorate-not-applied";

/** An overloaded member sends the same error to most requests. */
let lastError: (Pick<QuorateError, "code" | "status" | "message"> & { readonly trailers: Trailers }) | null = null;

/** The ending for an error of a service. */
export function serviceErrorTrailers({ code, status, message }: QuorateError): Trailers {
  if (lastError === null || lastError.code !== code || lastError.status !== status || lastError.message !== message) {
    const trailers = errorTrailers(status, message, code === "NO_SPACE" ? [[NOT_APPLIED_TRAILER, "true"]] : []);
    lastError = { code, status, message, trailers };
  }
  return lastError.trailers;
}

/** The answer to what is no gRPC call, for HTTP clients and for gRPC clients that came here by mistake. */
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
