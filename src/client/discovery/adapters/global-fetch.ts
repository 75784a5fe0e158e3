/**
 * Sends a routed request with the global `fetch` of the moment, which a test's mock may have replaced.
 *
 * An application can also assign a `serviceFetch` to that global, directly or behind wrappers. The request then comes back,
 * and must not be routed again. Wrappers copy a request's objects, so it is recognized by its URL.
 */

/** The number of requests in flight for each URL. */
const inFlight = new Map<string, number>();

export async function sendGlobally(service: string, url: URL, init: RequestInit): Promise<Response> {
  // The application's next call could have this very URL. A fragment tells them apart, and is not sent.
  const target = url.hostname === service ? new URL("#instance", url) : url;
  const { href } = target;
  inFlight.set(href, (inFlight.get(href) ?? 0) + 1);
  try {
    return await fetch(target, init);
  } finally {
    const others = (inFlight.get(href) ?? 0) - 1;
    if (others > 0) inFlight.set(href, others);
    else inFlight.delete(href);
  }
}

export function isRouted(url: URL): boolean {
  return inFlight.has(url.href);
}
