/** Sends a request to each endpoint separately, without failover. */
import { GrpcStatus, QuorateError } from "../../errors.ts";
import { type Endpoint, parseEndpoints } from "../client/endpoints.ts";
import type { ClientContext } from "../client-options.ts";
import { callError, oneLine } from "../failure.ts";

export interface ClusterOption {
  /** Query all members of the cluster instead of the given endpoints. */
  readonly cluster?: boolean;
}

/** Returns the given endpoints or, with `--cluster`, the client URLs of all members. */
export async function resolveEndpoints(
  { client }: ClientContext,
  options: ClusterOption,
): Promise<readonly Endpoint[]> {
  if (options.cluster !== true) return client.endpoints;
  const { memberList } = await import("../../shared/wire/methods.ts");
  const { members } = await client.call(memberList, { linearizable: false });
  const urls = members.flatMap(({ clientURLs }) => clientURLs);
  if (urls.length === 0) throw callError("no member advertises a client URL: use --endpoints without --cluster");
  return parseEndpoints(urls.join(","), "member list");
}

export interface EndpointResult<Response> {
  readonly endpoint: Endpoint;
  readonly tookMs: number;
  /** The response, or the error if the request failed. */
  readonly response: Response | QuorateError;
}

export async function queryEachEndpoint<Response>(
  { client }: ClientContext,
  endpoints: readonly Endpoint[],
  query: (endpointClient: typeof client) => Promise<Response>,
): Promise<EndpointResult<Response>[]> {
  return Promise.all(
    endpoints.map(async (endpoint) => {
      const endpointClient = client.withEndpoints([endpoint]);
      let startedAt = performance.now();
      try {
        await endpointClient.connect();
        startedAt = performance.now();
        const response = await query(endpointClient);
        return { endpoint, tookMs: performance.now() - startedAt, response };
      } catch (error) {
        if (!(error instanceof QuorateError)) throw error;
        return { endpoint, tookMs: performance.now() - startedAt, response: error };
      } finally {
        endpointClient.close();
      }
    }),
  );
}

export interface EndpointResponse<Response> {
  readonly endpoint: Endpoint;
  readonly response: Response;
}

/**
 * Returns the successful responses and the number of failures, and prints each failure to standard error. The caller
 * passes that number to `failIfAny` after printing its output.
 */
export function collectResponses<Response>(
  results: readonly EndpointResult<Response>[],
  { terminal }: ClientContext,
): { responses: EndpointResponse<Response>[]; failed: number } {
  const responses: EndpointResponse<Response>[] = [];
  let failed = 0;
  for (const { endpoint, response } of results) {
    if (response instanceof QuorateError) {
      failed++;
      terminal.err(`${endpoint.text}: ${oneLine(response)}\n`);
    } else {
      responses.push({ endpoint, response });
    }
  }
  return { responses, failed };
}

export function failIfAny(failed: number, total: number): void {
  if (failed > 0) throw callError(`${failed} of ${total} endpoints did not respond`, GrpcStatus.unavailable);
}
