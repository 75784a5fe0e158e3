/** Applies the option `authorize`. */
import { createHash, timingSafeEqual } from "node:crypto";
import { ApiError, callOption } from "./errors.ts";
import type { TaskApiAccess, TaskApiOptions } from "./options.ts";

/** Rejects unless the access is allowed. */
export type Authorizer = (access: TaskApiAccess) => Promise<void>;

export function authorizerOf(authorize: TaskApiOptions["authorize"]): Authorizer {
  if (typeof authorize === "function") {
    return async (access) => {
      const verdict: unknown = await callOption("authorize", () => authorize(access));
      if (verdict === true) return;
      // An object, such as a `Response` or `{ allowed: false }`, must not pass as permission.
      if (verdict) throw new Error(`authorize returned a value of type ${typeof verdict}: return true or false`);
      throw new ApiError(403, "PERMISSION_DENIED", `${access.operation} is not allowed here: check your credentials`);
    };
  }
  const digests = [authorize].flat().map(digestOf);
  return async ({ headers }) => {
    const given = digestOf(bearerToken(headers));
    if (!digests.some((digest) => timingSafeEqual(digest, given))) throw unauthenticated();
  };
}

/** Returns an empty string if there is none. */
export function bearerToken(headers: Headers): string {
  return /^Bearer +(\S+)$/i.exec(headers.get("authorization") ?? "")?.[1] ?? "";
}

export function unauthenticated(): ApiError {
  const message = 'the token is missing or wrong: send the header "Authorization: Bearer TOKEN"';
  return new ApiError(401, "UNAUTHENTICATED", message, { "www-authenticate": "Bearer" });
}

/** A page of another origin can send a POST with the user's cookies, but needs a CORS preflight for either header. */
export function refuseForgery(method: string, headers: Headers): void {
  if (method !== "POST" || !/^(cross|same)-site$/.test(headers.get("sec-fetch-site") ?? "")) return;
  if (bearerToken(headers) !== "" || /^application\/json/i.test(headers.get("content-type") ?? "")) return;
  throw new ApiError(403, "PERMISSION_DENIED", "a POST from another origin needs Content-Type: application/json");
}

function digestOf(token: string): Buffer {
  return createHash("sha256").update(token).digest();
}
