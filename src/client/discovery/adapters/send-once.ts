/**
 * Sends a request that is not idempotent. When `fetch` follows a redirect, a refused connection no longer proves that
 * the request was not delivered, so such errors become `PossiblyDelivered`.
 */

import { wasNotDeliveredTo } from "../../connection/not-delivered.ts";
import { PossiblyDelivered } from "../registry/call-policy.ts";
import { hostOf, type Instance } from "../registry/instance.ts";

export type Send = (input: URL, init: RequestInit) => Promise<Response>;

interface Sender {
  readonly send: Send;
  /** False if `send` is the application's function. */
  readonly isGlobal: boolean;
}

const REDIRECTS = new Set([301, 302, 303, 307, 308]);
const BODY_HEADERS = ["content-encoding", "content-language", "content-location", "content-type", "content-length"];
const ORIGIN_HEADERS = ["authorization", "proxy-authorization", "cookie", "host"];

export async function sendOnce(
  { send, isGlobal }: Sender,
  instance: Instance,
  url: URL,
  init: RequestInit,
): Promise<Response> {
  if ((init.redirect ?? "follow") !== "follow") return await send(url, init);
  // The application's function may add credentials, so it is never called with a redirect's URL. `integrity` and `mode`
  // apply to the whole chain of redirects.
  if (!isGlobal || init.integrity || init.mode === "same-origin") {
    try {
      return await send(url, init);
    } catch (cause) {
      const isUndelivered = await wasNotDeliveredTo(cause, { host: hostOf(instance), port: instance.port });
      throw isUndelivered ? cause : new PossiblyDelivered("the request failed", { cause });
    }
  }
  const response = await send(url, { ...init, redirect: "manual" });
  const location = response.headers.get("location");
  if (!REDIRECTS.has(response.status) || location === null) return response;
  try {
    response.body?.cancel().catch(() => undefined);
    // Header values have one character per byte.
    const escaped = location.replace(/[\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase()}`);
    return await follow(send, response.status, url, new URL(escaped, url), init);
  } catch (cause) {
    throw new PossiblyDelivered("the redirect failed", { cause });
  }
}

/** Follows the first redirect as `fetch` would, and leaves any further ones to it. */
async function follow(send: Send, status: number, from: URL, to: URL, init: RequestInit): Promise<Response> {
  if (!/^https?:$/.test(to.protocol)) throw new TypeError(`cannot follow a redirect to ${to.href}: use an HTTP(S) URL`);
  const headers = new Headers(init.headers);
  const becomesGet = status === 303 || (status < 303 && init.method === "POST");
  if (becomesGet) for (const name of BODY_HEADERS) headers.delete(name);
  if (to.origin !== from.origin) for (const name of ORIGIN_HEADERS) headers.delete(name);
  const response = await send(to, { ...init, headers, ...(becomesGet ? { method: "GET", body: null } : {}) });
  return Object.defineProperty(response, "redirected", { value: true });
}
