/** Reads JSON requests, and writes responses with the dashboard's security headers. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { messageIn } from "../client/work/tasks/state/advice.ts";
import { GrpcStatus, isError, QuorateError } from "../errors.ts";
import { AS_BUTTONS } from "./advice.ts";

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

export function send(response: ServerResponse, status: number, type: string, body: string): void {
  // The application's timeout middleware may have responded already.
  if (response.headersSent) return;
  const content = { "content-type": `${type}; charset=utf-8`, "content-length": Buffer.byteLength(body) };
  response.writeHead(status, { ...HEADERS, ...content }).end(body);
}

export function sendJson(response: ServerResponse, status: number, value: unknown): void {
  send(response, status, "application/json", JSON.stringify(value ?? null));
}

export function sendError(response: ServerResponse, error: unknown): void {
  const { status, code, message } = asHttpError(error);
  sendJson(response, status, { error: { code, message } } satisfies ErrorBody);
}

function asHttpError(error: unknown): HttpError {
  if (error instanceof HttpError) return error;
  if (error instanceof QuorateError)
    return new HttpError(HTTP_STATUS[error.status] ?? 500, error.code, messageIn(AS_BUTTONS, error));
  return new HttpError(500, "INTERNAL", isError(error) ? error.message : String(error));
}

/** Returns the parsed body, whether or not a body parser has read it already. */
export async function readJson(request: IncomingMessage & { readonly body?: unknown }): Promise<unknown> {
  // Requiring this content type also prevents CSRF, because another site can send it only after a CORS preflight.
  const type = request.headers["content-type"] ?? "";
  if (!/^application\/json\s*(;|$)/i.test(type)) {
    throw new HttpError(415, "INVALID_ARGUMENT", `Content-Type is ${JSON.stringify(type)}: send application/json`);
  }
  checkSize(Number(request.headers["content-length"] ?? 0));
  const body = request.readableEnded ? request.body : await readBytes(request);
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

async function readBytes(request: IncomingMessage): Promise<Buffer> {
  const chunks: Buffer[] = [];
  let size = 0;
  try {
    for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      size += chunk.length;
      checkSize(size);
      chunks.push(chunk);
    }
  } finally {
    // Discards the rest of an oversized body, so that the sender can read the error.
    request.resume();
  }
  return Buffer.concat(chunks);
}

function checkSize(bytes: number): void {
  if (bytes <= MAX_BODY_BYTES) return;
  throw new HttpError(413, "REQUEST_TOO_LARGE", `the request exceeds ${MAX_BODY_BYTES} bytes: send a smaller value`);
}
