/** The secret with which `quorate ui` admits visitors who do not log in. Its URL carries it once, and then a cookie does. */
import { createHash, timingSafeEqual } from "node:crypto";
import { HttpError, type Incoming, type Reply } from "./http.ts";
import { parseHost } from "./origin.ts";

export class AccessToken {
  readonly #token: string;

  /** @param token needs no escaping in a cookie */
  constructor(token: string) {
    this.#token = token;
  }

  /** @throws HttpError unless the request has the token in its cookie or its Authorization header */
  check(request: Incoming): void {
    const cookie = new RegExp(`(?:^|;\\s*)${cookieName(request)}=([^;]*)`).exec(request.header("cookie") ?? "");
    const bearer = /^Bearer (.*)$/i.exec(request.header("authorization") ?? "");
    if (this.#matches(cookie?.[1]) || this.#matches(bearer?.[1])) return;
    const message = "the dashboard's token is missing or outdated: open the whole URL that quorate ui has printed";
    throw new HttpError(403, "PERMISSION_DENIED", message);
  }

  /** Adds the cookie to a page whose URL has the token. */
  withCookie(request: Incoming, page: Reply): Reply {
    // A token has no spaces, so a "+" in the query is one that the user has typed.
    const query = request.url.replace(/^[^?]*/, "").replaceAll("+", "%2B");
    if (!this.#matches(new URLSearchParams(query).get("token"))) return page;
    const cookie = `${cookieName(request)}=${this.#token}; HttpOnly; SameSite=Strict`;
    return { ...page, headers: { ...page.headers, "set-cookie": cookie } };
  }

  #matches(given: string | null | undefined): boolean {
    const digest = (text: string): Buffer => createHash("sha256").update(text).digest();
    return typeof given === "string" && timingSafeEqual(digest(given), digest(this.#token));
  }
}

/** The name includes the port, because all ports of a host share their cookies. */
function cookieName({ host }: Incoming): string {
  return `quorate_token${parseHost(host)?.port ?? ""}`;
}
