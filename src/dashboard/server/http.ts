/** Reads JSON requests, and builds responses with the dashboard's security headers. */

import { GrpcStatus, isError, QuorateError } from "../../errors.ts";
import { withoutTimeoutAdvice } from "../../incidents/outage.ts";
import type { Chunks, Reply, ServedRequest } from "../../shared/node/http-adapter.ts";
import { messageIn } from "../../work/display.ts";
import { AS_BUTTONS } from "./advice.ts";

export interface Incoming extends ServedRequest {
  /** The path below the base path, without a leading slash. */
  readonly path: string;
  /** The path with the base path. */
  readonly fullPath: string;
}

export type { Reply };

/** The body of every error response. */
export interface ErrorBody {
  readonly error: { readonly code: string; readonly message: string };
}

const MAX_BODY_BYTES = 4 * 1024 * 1024;

const HEADERS = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
  "cross-origin-resource-policy": "same-origin",
  "referrer-policy": "same-origin",
  "x-content-type-options": "nosniff",
  "cache-control": "no-store",
};

const HTTP_STATUS: Partial<Record<GrpcStatus, number>> = {
  [GrpcStatus.invalidArgument]: 400,
  [GrpcStatus.outOfRange]: 400,
  [GrpcStatus.unauthenticated]: 401,
  [GrpcStatus.permissionDenied]: 403,
  [GrpcStatus.notFound]: 404,
  [GrpcStatus.alreadyExists]: 409,
  [GrpcStatus.failedPrecondition]: 409,
  [GrpcStatus.aborted]: 409,
  [GrpcStatus.resourceExhausted]: 429,
  [GrpcStatus.unimplemented]: 501,
  [GrpcStatus.cancelled]: 503,
  [GrpcStatus.deadlineExceeded]: 503,
  [GrpcStatus.unavailable]: 503,
};

/** A request that the dashboard refuses. */
export class HttpError extends Error {
  readonly status: number;
  readonly code: string;

  constructor(status: number, code: string, message: string) {
    super(message);
    this.status = status;
    this.code = code;
  }
}

export function reply(status: number, type: string, body: string, headers: Reply["headers"] = {}): Reply {
  return { status, headers: { ...HEADERS, "content-type": `${type}; charset=utf-8`, ...headers }, body };
}

export function jsonReply(value: unknown, headers?: Reply["headers"]): Reply {
  return reply(200, "application/json", JSON.stringify(value ?? null), headers);
}

export function errorReply(error: unknown, headers?: Reply["headers"]): Reply {
  const { status, code, message } = asHttpError(error);
  return { ...jsonReply({ error: { code, message } } satisfies ErrorBody, headers), status };
}

function asHttpError(error: unknown): HttpError {
  if (error instanceof HttpError) return error;
  if (error instanceof QuorateError)
    return new HttpError(
      HTTP_STATUS[error.status] ?? 500,
      error.code,
      withoutTimeoutAdvice(messageIn(AS_BUTTONS, error)),
    );
  return new HttpError(500, "INTERNAL", isError(error) ? error.message : String(error));
}

/** Returns the parsed body, whether or not a body parser has read it already. */
export async function readJson(request: Incoming): Promise<unknown> {
  // Requiring this content type also prevents CSRF, because another site can send it only after a CORS preflight.
  const type = request.header("content-type") ?? "";
  if (!/^application\/json\s*(;|$)/i.test(type)) {
    throw new HttpError(415, "INVALID_ARGUMENT", `Content-Type is ${JSON.stringify(type)}: send application/json`);
  }
  checkSize(Number(request.header("content-length") ?? 0));
  const source = request.body();
  const body = "chunks" in source ? await readBytes(source.chunks) : source.consumed;
  if (body === undefined) {
    const remedy = "mount the dashboard before that middleware, or in Fastify register its plugin";
    throw new HttpError(500, "CONFIG", `the request body was consumed by other middleware: ${remedy}`);
  }
  if (typeof body !== "string" && !Buffer.isBuffer(body)) return body;
  try {
    return JSON.parse(typeof body === "string" ? body : new TextDecoder("utf-8", { fatal: true }).decode(body));
  } catch {
    // The parser's message would quote the body, which may contain a password.
    throw new HttpError(400, "INVALID_ARGUMENT", "the request body is not valid JSON: send a JSON object in UTF-8");
  }
}

async function readBytes(source: Chunks): Promise<Buffer> {
  const chunks: Uint8Array[] = [];
  let size = 0;
  for await (const chunk of source) {
    size += chunk.length;
    checkSize(size);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

function checkSize(bytes: number): void {
  if (bytes <= MAX_BODY_BYTES) return;
  throw new HttpError(413, "REQUEST_TOO_LARGE", `the request exceeds ${MAX_BODY_BYTES} bytes: send a smaller value`);
}
