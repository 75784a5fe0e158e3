/**
 * grpc.health.v1.Health: the status is SERVING while this member knows a leader and serves data. The only known
 * service name is "", which means the whole server.
 */
import { GrpcStatus, QuorateError } from "../../../errors.ts";
import {
  HealthCheckRequestSchema,
  HealthCheckResponseSchema,
  HealthListRequestSchema,
  HealthListResponseSchema,
  HealthCheckResponse_ServingStatus as ServingStatus,
} from "../../../shared/wire/gen/grpc/health/v1/health_pb.ts";
import type { Method } from "../grpc-listener.ts";
import { decodeMessage, encodeMessage, unaryMethod } from "../messages.ts";
import type { ServiceContext } from "../service-context.ts";

export function healthMethods({ view, startup }: ServiceContext): Method[] {
  const currentStatus = (): ServingStatus =>
    view.hasLeader && startup?.allows("data") !== false ? ServingStatus.SERVING : ServingStatus.NOT_SERVING;
  return [
    unaryMethod("/grpc.health.v1.Health/Check", HealthCheckRequestSchema, HealthCheckResponseSchema, ({ service }) => {
      if (service !== "") {
        const message = `unknown service "${service}": use "" to check the whole server`;
        throw new QuorateError("UNKNOWN_SERVICE", GrpcStatus.notFound, message);
      }
      return { status: currentStatus() };
    }),
    unaryMethod("/grpc.health.v1.Health/List", HealthListRequestSchema, HealthListResponseSchema, () => ({
      statuses: { "": { status: currentStatus() } },
    })),
    {
      kind: "serverStream",
      path: "/grpc.health.v1.Health/Watch",
      handle(request, call) {
        const { service } = decodeMessage(HealthCheckRequestSchema, request);
        const send = (status: ServingStatus): void => {
          call.write(encodeMessage(HealthCheckResponseSchema, { status }));
        };
        if (service !== "") return send(ServingStatus.SERVICE_UNKNOWN);
        let lastSent = currentStatus();
        send(lastSent);
        const update = (): void => {
          if (currentStatus() === lastSent) return;
          lastSent = currentStatus();
          send(lastSent);
        };
        call.onCancel(view.onChange(update));
        if (startup !== undefined) call.onCancel(startup.onProgress(update));
      },
    },
  ];
}
