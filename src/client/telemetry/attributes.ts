/** Attributes that spans and metrics share, named as in the OpenTelemetry semantic conventions. */
import { isError, QuorateError } from "../../errors.ts";

/** A queue, topic or task type. */
export interface Destination {
  readonly system: "quorate" | "rabbitmq" | "kafka";
  readonly kind: "queue" | "topic" | "task";
  readonly name: string;
  /** The consumer group. */
  readonly group?: string;
}

/** The OpenTelemetry placeholder for an attribute value that is not in the bounded set of reported values. */
export const OTHER = "_OTHER";

export function destinationAttributes({ system, kind, name, group }: Destination): Record<string, string> {
  return {
    "messaging.system": system,
    "messaging.destination.name": name,
    "quorate.destination.kind": kind,
    ...(group === undefined ? {} : { "messaging.consumer.group.name": group }),
  };
}

export function errorType(error: unknown): string {
  if (error instanceof QuorateError) return error.code;
  return isError(error) ? error.name : OTHER;
}
