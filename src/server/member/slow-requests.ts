/** Implements `--warning-unary-request-duration`: logs slow requests, without their keys, values or passwords. */
import type { Clock, Logger } from "../../environment.ts";
import type { Method } from "./grpc-listener.ts";

/** These methods wait for other clients, so a long duration does not indicate a slow member. */
const BLOCKING: ReadonlySet<string> = new Set(["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"]);

/**
 * Wraps a method so that its slow requests are logged. Returns the method unchanged if the threshold is 0, or if the
 * method is streaming or listed in `BLOCKING`.
 */
export function logSlowRequests(
  method: Method,
  thresholdMs: number,
  clock: Pick<Clock, "now">,
  logger: Logger,
): Method {
  const { path } = method;
  if (thresholdMs === 0 || method.kind !== "unary" || BLOCKING.has(path)) return method;
  return {
    kind: "unary",
    path,
    handle(request, call, respond) {
      const startedAt = clock.now();
      const requestBytes = request.length;
      method.handle(request, call, (error, response) => {
        // Round up, as is done for the flag's value, so that a threshold below 1 ms works.
        const durationMs = Math.ceil(clock.now() - startedAt);
        if (durationMs >= thresholdMs) {
          const outcome = error === null ? { responseBytes: response.length } : { error: error.code };
          const fields = { method: path, durationMs, remote: call.peer?.address, requestBytes };
          // Log alerts written for etcd match this text.
          logger.warn({ ...fields, ...outcome }, "request stats");
        }
        respond(error, response);
      });
    },
  };
}
