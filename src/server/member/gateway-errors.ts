/** Formats the gateway's error responses, which have the fields of both etcd 3.5 and etcd 3.7. */
import nodeHttp from "node:http";
import { GrpcStatus, type QuorateError } from "../../errors.ts";

export const HTTP_STATUS: Readonly<Record<GrpcStatus, number>> = {
  [GrpcStatus.ok]: 200,
  [GrpcStatus.cancelled]: 408,
  [GrpcStatus.unknown]: 500,
  [GrpcStatus.invalidArgument]: 400,
  [GrpcStatus.deadlineExceeded]: 504,
  [GrpcStatus.notFound]: 404,
  [GrpcStatus.alreadyExists]: 409,
  [GrpcStatus.permissionDenied]: 403,
  [GrpcStatus.unauthenticated]: 401,
  [GrpcStatus.resourceExhausted]: 429,
  [GrpcStatus.failedPrecondition]: 400,
  [GrpcStatus.aborted]: 409,
  [GrpcStatus.outOfRange]: 400,
  [GrpcStatus.unimplemented]: 501,
  [GrpcStatus.internal]: 500,
  [GrpcStatus.unavailable]: 503,
  [GrpcStatus.dataLoss]: 500,
};

type Failure = Pick<QuorateError, "status" | "message">;

export function errorJson({ status, message }: Failure): string {
  return JSON.stringify({ error: message, code: status, message });
}

/** Formats an error as the JSON line that ends a failed streaming response. */
export function streamErrorLine({ status, message }: Failure): string {
  const http = HTTP_STATUS[status];
  const error = { grpc_code: status, http_code: http, code: status, message, http_status: nodeHttp.STATUS_CODES[http] };
  return `${JSON.stringify({ error })}\n`;
}
