/** Reads a request's JSON body, within limits and without rounding its integers. */
import { parseExact } from "../../../shared/arguments/json.ts";
import type { Chunks } from "../../../shared/node/http-adapter.ts";
import { ApiError, badRequest } from "./errors.ts";
import type { Incoming } from "./route.ts";

/** Far below the depth at which a codec or schema overflows the stack, which could otherwise happen only in the worker. */
const MAX_DEPTH = 128;

export async function readBody({ headers, body }: Incoming, maxBytes: number, signal: AbortSignal): Promise<unknown> {
  const checkSize = (bytes: number): void => {
    if (bytes > maxBytes)
      throw new ApiError(413, "REQUEST_TOO_LARGE", `the body exceeds ${maxBytes} bytes: send a reference to the data`);
  };
  if (!/^application\/json\s*(;|$)/i.test(headers.get("content-type") ?? ""))
    throw new ApiError(415, "INVALID_ARGUMENT", 'the body must be JSON: send "Content-Type: application/json"');
  checkSize(Number(headers.get("content-length")));
  const source = sourceOf(body());
  if ("parsed" in source) {
    checkValue(source.parsed, true);
    checkSize(Buffer.byteLength(JSON.stringify(source.parsed)));
    return source.parsed;
  }
  const chunks: Uint8Array[] = [];
  let size = 0;
  try {
    for await (const chunk of source.chunks) {
      signal.throwIfAborted();
      size += chunk.length;
      checkSize(size);
      chunks.push(chunk);
    }
  } catch (error) {
    throw error instanceof ApiError ? error : badRequest("the body is incomplete: send the request again");
  }
  return parse(Buffer.concat(chunks));
}

function sourceOf(body: ReturnType<Incoming["body"]>): { chunks: Chunks } | { parsed: unknown } {
  if ("chunks" in body) return body;
  const { consumed } = body;
  if (consumed === undefined)
    throw new Error("other middleware has consumed the request's body: mount the API before it");
  if (typeof consumed === "string") return { chunks: [Buffer.from(consumed)] };
  return Buffer.isBuffer(consumed) ? { chunks: [consumed] } : { parsed: consumed };
}

function parse(bytes: Uint8Array): unknown {
  let value: unknown;
  try {
    value = parseExact(new TextDecoder("utf-8", { fatal: true }).decode(bytes));
  } catch (error) {
    if (error instanceof RangeError) throw badRequest(`the body cannot be read: ${error.message}`);
    throw badRequest("the body is not valid JSON: send an uncompressed JSON object in UTF-8");
  }
  checkValue(value, false);
  return value;
}

/** @param mayBeRounded whether other middleware has parsed the value, so that its digits are unknown */
function checkValue(value: unknown, mayBeRounded: boolean, depth = 0): void {
  if (typeof value === "number" && Math.abs(value) > (mayBeRounded ? Number.MAX_SAFE_INTEGER : Number.MAX_VALUE))
    throw badRequest(`the number ${value} is beyond 2^53 and may have been rounded; write it as a string`);
  if (typeof value !== "object" || value === null) return;
  if (depth === MAX_DEPTH) throw badRequest(`the body is nested more than ${MAX_DEPTH} levels deep: flatten it`);
  for (const inner of Object.values(value)) checkValue(inner, mayBeRounded, depth + 1);
}
