import { type Spec, STRICT } from "../../../shared/arguments/check.ts";
import * as is from "../../../shared/arguments/rules.ts";
import { timerDuration } from "../../../shared/arguments/times.ts";
import { GRPC, type TlsOptions } from "../../connection/grpc/options.ts";
import { BACKEND, type BackendOptions } from "../../drivers/connect.ts";

/** Options of `connect` for RabbitMQ. */
export interface RabbitMqOptions extends Omit<BackendOptions, "sessionTtlMs"> {
  /** Certificates for an `amqps` URL. */
  readonly tls?: TlsOptions;
  /** The username for authentication. Defaults to the URL's username, or `guest` if the URL has none. */
  readonly username?: string;
  /** The password for authentication. Defaults to the URL's password, or `guest` if the URL has none. */
  readonly password?: string;
  /** Heartbeat timeout in ms, rounded up to seconds. Default: the URL's `heartbeat` (seconds), or 10 s. */
  readonly heartbeatMs?: number;
  /** How long a call without `timeoutMs` waits for an unreachable or blocked broker, in ms. Default 30 s. */
  readonly requestTimeoutMs?: number;
  /** Maximum size of a message body. Set it to the broker's `max_message_size`. Default 16 MiB. */
  readonly maxMessageBytes?: number;
}

export const RABBITMQ_OPTIONS: Spec<RabbitMqOptions> = {
  signal: BACKEND.signal,
  connectTimeoutMs: BACKEND.connectTimeoutMs,
  tls: GRPC.tls,
  username: is.text,
  password: is.secret(is.text, "a string"),
  heartbeatMs: is.number(1_000, 65_535_000),
  requestTimeoutMs: timerDuration,
  maxMessageBytes: is.integer(1, 512 * 2 ** 20),
  [STRICT]: true,
};
