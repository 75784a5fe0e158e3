import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import { checkOptions, type Spec } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import {
  HealthCheckRequestSchema,
  HealthCheckResponseSchema,
  HealthCheckResponse_ServingStatus as ServingStatus,
} from "../../../shared/wire/gen/grpc/health/v1/health_pb.ts";
import type { Method } from "../../../shared/wire/methods.ts";
import { parseEndpoints } from "../../connection/grpc/endpoint.ts";
import { grpcDialler } from "../../connection/grpc/grpc-dialler.ts";
import { type HealthCheck, TIMING } from "../registry/health.ts";
import type { CheckTiming } from "./check-timing.ts";

/** Options for `grpcCheck`. */
export interface GrpcCheckOptions extends CheckTiming {
  /** The gRPC service to check. Default: the whole server. */
  readonly service?: string;
  /** Whether to use TLS. Default false. */
  readonly tls?: boolean;
}

const GRPC_CHECK: Spec<GrpcCheckOptions> = { ...TIMING, service: is.text, tls: is.boolean };

/** An upper bound for dialling and for the call. The health check's own timeout normally aborts them first. */
const MAX_TIMEOUT_MS = 600_000;

const check: Method<string, ServingStatus> = {
  path: "/grpc.health.v1.Health/Check",
  repeatable: true,
  encode: (service) => toBinary(HealthCheckRequestSchema, create(HealthCheckRequestSchema, { service })),
  decode: (bytes) => fromBinary(HealthCheckResponseSchema, bytes).status,
};

/**
 * Creates a health check that passes if `grpc.health.v1.Health/Check` returns SERVING.
 * @param target the server's address, such as `127.0.0.1:50051`
 */
export function grpcCheck(target: string, options: GrpcCheckOptions = {}): HealthCheck {
  is.nonEmptyText(target, "grpcCheck", "target");
  options = checkOptions("grpcCheck", options, GRPC_CHECK);
  const { service = "", tls = false, ...timing } = options;
  const [endpoint] = parseEndpoints(`${tls ? "https" : "http"}://${target}`);
  if (endpoint === undefined) throw new TypeError(`invalid gRPC target ${JSON.stringify(target)}: use host:port`);
  const dialler = grpcDialler(endpoint);
  return {
    name: `grpc health of ${target}${service === "" ? "" : ` ${service}`}`,
    async probe({ signal }) {
      const channel = await dialler.dial(MAX_TIMEOUT_MS, signal);
      try {
        const status = await channel.call(check, service, { timeoutMs: MAX_TIMEOUT_MS, signal });
        if (status !== ServingStatus.SERVING) throw new Error(nameOf(status) ?? `status ${status}`);
      } finally {
        channel.close();
      }
    },
    ...timing,
  };
}

function nameOf(status: number): string | undefined {
  return Object.entries(ServingStatus).find(([, value]) => value === status)?.[0];
}
