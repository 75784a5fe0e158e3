/** Keeps the pages of other sites from using a local server through its user's browser. */

/** Refuses a request unless it names a loopback host, and comes from that origin or from no page. */
export function refuseOtherSites({ headers }: Request): Response | undefined {
  const refuse = (error: string): Response => Response.json({ error }, { status: 403 });
  const host = headers.get("host") ?? "";
  // With DNS rebinding, another site reaches this port under its own name.
  if (!/^(127\.0\.0\.1|localhost|\[::1\])(:\d+)?$/i.test(host))
    return refuse(`Host ${JSON.stringify(host)} is not allowed: use 127.0.0.1 or localhost`);
  const isOwnOrigin = [null, `http://${host}`].includes(headers.get("origin"));
  if (isOwnOrigin && [null, "none", "same-origin"].includes(headers.get("sec-fetch-site"))) return undefined;
  return refuse("the request came from another site: enter this address in the browser's address bar");
}

/** The same check for the API. A browser sends `Origin` with every PUT, and other clients may use any host, as behind a proxy. */
export function refuseOtherPages(request: Request): Response | undefined {
  return request.headers.has("origin") ? refuseOtherSites(request) : undefined;
}
