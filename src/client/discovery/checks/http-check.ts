import { isError } from "../../../errors.ts";
import { checkOptions, rule, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { fetchWithFallback } from "../../connection/fetch-protocol.ts";
import { type HealthCheck, TIMING } from "../registry/health.ts";
import type { CheckTiming } from "./check-timing.ts";

/** Options for `httpCheck`. */
export interface HttpCheckOptions extends CheckTiming {
  /** The HTTP method. Default `GET`. */
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const httpUrl = is.secret(
  rule("an http or https URL", (url) => /^https?:/i.test(String(url)) && URL.canParse(String(url))),
  "an http or https URL",
);

const HTTP_CHECK: Spec<HttpCheckOptions> = {
  ...TIMING,
  method: is.nonEmptyText,
  headers: is.objectWith("an object of header values"),
};

/**
 * Creates a health check that passes if the URL returns a 2xx status. A redirect counts as a failure.
 *
 * @example
 * ```ts
 * await q.services.register({ ...here, checks: [httpCheck("http://127.0.0.1:8080/health", { everyMs: 2_000 })] });
 * ```
 */
export function httpCheck(url: string | URL, options: HttpCheckOptions = {}): HealthCheck {
  httpUrl(url, "httpCheck", "url");
  const { method = "GET", headers = {}, ...timing } = checkOptions("httpCheck", options, HTTP_CHECK);
  const send = fetchWithFallback({ isExpected: ({ ok }) => ok, repeats: true });
  return {
    name: `${method} ${String(url)}`,
    async probe({ signal }) {
      const response = await send(url, { method, headers, signal, redirect: "manual" }).catch((error: Error) => {
        // fetch rejects with a generic "fetch failed" and puts the actual error in `cause`.
        throw isError(error.cause) ? error.cause : error;
      });
      await response.body?.cancel();
      if (!response.ok) throw new Error(`status ${response.status}`);
    },
    ...timing,
  };
}
