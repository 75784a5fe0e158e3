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

/** Matches a UUID, long hexadecimal string or number that forms a whole word in a name. */
const ID = /(?<![a-z\d])(?:[a-f\d]{8}(?:-[a-f\d]{4}){3}-[a-f\d]{12}|[a-f\d]{12,}|\d+)(?![a-z\d])/gi;

/** Matches a mail address, but no version such as `pkg@1.2.3`. It starts only at a separator, which keeps the time linear. */
const MAIL_ADDRESS = /(?<![^\s:;/=,|"<([{])[^\s:;/=,|"<([{@]+@[\p{L}\d.-]+\.\p{L}{2,}/gu;

export function withoutAddresses(name: string): string {
  return name.includes("@") ? name.replace(MAIL_ADDRESS, "*") : name;
}

export function withoutIds(name: string): string {
  return withoutAddresses(name).replace(ID, "*");
}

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
