/** Parses and validates the header fields of a request (RFC 9113 §8.2, §8.3). */
import type { Field } from "../hpack/field.ts";

export interface RequestHead {
  readonly fields: readonly Field[];
  /** The value of ":method". Empty if the request is malformed. */
  readonly method: string;
  /** The value of ":path". Empty if the request is malformed or is a CONNECT. */
  readonly path: string;
  /** The value of "content-length", or -1 if the header is absent. */
  readonly contentLength: number;
  /** The reason why the request is malformed and its stream must be reset, or null if it is valid. */
  readonly malformed: string | null;
}

/** Connection-specific header fields, which HTTP/2 forbids (RFC 9113 §8.2.2). */
export const CONNECTION_FIELDS: ReadonlySet<string> = new Set([
  "connection",
  "keep-alive",
  "proxy-connection",
  "transfer-encoding",
  "upgrade",
]);

export function readRequestHead(fields: readonly Field[]): RequestHead {
  let method: string | null = null;
  let scheme: string | null = null;
  let authority: string | null = null;
  let path: string | null = null;
  let contentLength = -1;
  let hasRegularField = false;
  const malformed = (reason: string): RequestHead => ({
    fields,
    method: "",
    path: "",
    contentLength: -1,
    malformed: reason,
  });

  for (const field of fields) {
    if (field.validationError !== null) return malformed(field.validationError);
    const { name, value } = field;
    if (name.charCodeAt(0) === COLON) {
      if (hasRegularField) return malformed(`${name} follows a regular header`);
      let previous: string | null;
      switch (name) {
        case ":method":
          previous = method;
          method = value;
          break;
        case ":path":
          previous = path;
          path = value;
          break;
        case ":scheme":
          previous = scheme;
          scheme = value;
          break;
        case ":authority":
          previous = authority;
          authority = value;
          break;
        default:
          return malformed(`${name} is not a valid request header`);
      }
      if (previous !== null) return malformed(`duplicate ${name} header`);
      continue;
    }
    hasRegularField = true;
    if (name === "te") {
      if (value.toLowerCase() !== "trailers") return malformed(`te may only be "trailers", not "${value}"`);
    } else if (name === "content-length") {
      const length = /^\d{1,15}$/.test(value) ? Number(value) : -1;
      if (length < 0) return malformed(`invalid content-length "${value}"`);
      if (contentLength >= 0 && length !== contentLength) return malformed("duplicate content-length header");
      contentLength = length;
    } else if (CONNECTION_FIELDS.has(name)) {
      return malformed(`${name} is not allowed in HTTP/2`);
    }
  }
  if (method === null || method === "") return malformed(":method is missing");
  if (method === "CONNECT") {
    if (scheme !== null || path !== null) return malformed("CONNECT must not have :scheme or :path");
    return { fields, method, path: "", contentLength, malformed: null };
  }
  if (scheme === null || scheme === "") return malformed(":scheme is missing");
  if (path === null || path === "") return malformed(":path is missing");
  return { fields, method, path, contentLength, malformed: null };
}

/** Returns the reason why a request's trailers are malformed, or null if they are valid. */
export function findTrailersError(fields: readonly Field[]): string | null {
  for (const { name, validationError } of fields) {
    if (validationError !== null) return validationError;
    if (name.charCodeAt(0) === COLON) return `${name} is not allowed in trailers`;
    if (CONNECTION_FIELDS.has(name)) return `${name} is not allowed in HTTP/2`;
  }
  return null;
}

const COLON = 0x3a;
